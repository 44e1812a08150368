{{- if .Values.console.enabled -}}
{{- $console := .Values.console -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-console
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.consoleLabels" . | nindent 4 }}
data:
  coffer-admin.toml: |
    listen = "0.0.0.0:8443"
    url = {{ toJson $console.url }}
    certificate = "/etc/coffer/website/website.pem"
    state_dir = "/var/lib/coffer/state"
    credentials_dir = "/etc/coffer/credentials"
    {{- $console.config | nindent 4 }}

    [records]
    endpoints = {{ include "coffer.endpoints" . | splitList "," | toJson }}
    credentials = "main"
    database = "coffer_admin"
    key_file = "{{ if $console.recordsKeySecret }}/etc/coffer/records{{ else }}/var/lib/coffer{{ end }}/records.key"
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-console
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.consoleLabels" . | nindent 4 }}
spec:
  selector: {{- include "coffer.consoleLabels" . | nindent 4 }}
  ports:
    - {name: https, port: 8443, appProtocol: https}
---
# Never two at a time: each would send every notice.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-console
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.consoleLabels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}-console
  replicas: 1
  # Otherwise a pod that fails to start is not replaced when its values are corrected.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "coffer.consoleLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "coffer.consoleLabels" . | nindent 8 }}
      annotations:
        # It reads its configuration only when it starts.
        checksum/config: {{ list $console.url $console.config (include "coffer.endpoints" .) | toJson | sha256sum }}
    spec:
      {{- include "coffer.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      initContainers:
        # Only the first start needs the members: the console is needed most while they are sealed.
        - name: enroll
          {{- include "coffer.container" . | nindent 10 }}
          workingDir: /var/lib/coffer
          command: [sh, -ec]
          args:
            - |
              test ! -e enrolled || exit 0
              set -- CN=coffer-admin projectOwner readWrite@coffer_admin{{ if $console.databaseUsers }} userAdminAnyDatabase{{ end }}
              coffer --timeout 1m user create "$@" || coffer user grant "$@"
              {{- if not $console.recordsKeySecret }}
              umask 077
              test -s records.key || od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >records.key
              sync records.key
              {{- end }}
              touch enrolled
          env: {{- include "coffer.operatorEnv" . | nindent 12 }}
          resources: {{- toYaml $console.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coffer}
            - {name: operator, mountPath: /etc/coffer/operator, readOnly: true}
      containers:
        - name: coffer-admin
          {{- include "coffer.container" . | nindent 10 }}
          command: [coffer-admin, serve]
          env:
            - {name: COFFER_ADMIN_CONFIG, value: /etc/coffer/config/coffer-admin.toml}
            {{- with $console.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: https, containerPort: 8443}
          readinessProbe:
            httpGet: {path: /health, port: https, scheme: HTTPS}
          resources: {{- toYaml $console.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coffer}
            - {name: config, mountPath: /etc/coffer/config, readOnly: true}
            - {name: website, mountPath: /etc/coffer/website, readOnly: true}
            - {name: credentials, mountPath: /etc/coffer/credentials/main, readOnly: true}
            {{- if $console.recordsKeySecret }}
            - {name: records, mountPath: /etc/coffer/records, readOnly: true}
            {{- end }}
            {{- with $console.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}-console}
        - name: operator
          {{- include "coffer.certificates" (list . "operator") | nindent 10 }}
        - name: credentials
          {{- include "coffer.certificates" (list . "coffer-admin") | nindent 10 }}
        - name: website
          {{- include "coffer.certificates" (list . "website") | nindent 10 }}
        {{- with $console.recordsKeySecret }}
        - name: records
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with $console.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote $console.storageSize }}}}
{{- end }}
