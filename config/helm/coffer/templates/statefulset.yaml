apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ len .Values.memberIds }}
  # No member serves without its peers.
  podManagementPolicy: Parallel
  # Time to catch up before the next one is restarted.
  minReadySeconds: 30
  selector:
    matchLabels: {{- include "coffer.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "coffer.labels" . | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      # The variables of a service called coffer-… would be read as options.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      securityContext:
        runAsNonRoot: true
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.onePerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "coffer.labels" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "coffer.labels" . | nindent 14 }}
      containers:
        - name: cofferd
          image: {{ required "set image" .Values.image | quote }}
          args:
            - --config=/etc/coffer/config/$(POD).toml
            {{- range $name, $value := .Values.options }}
            - {{ printf "--set=%s=%v" $name $value | quote }}
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: COFFER_ENDPOINTS, value: "$(POD).{{ include "coffer.domain" . }}:27101"}
            - {name: COFFER_CA_FILE, value: /etc/coffer/trust/ca.pem}
          ports:
            - {name: coffer, containerPort: 27101}
            - {name: metrics, containerPort: 9464}
          # A member that waits for its key, or recovers, is alive. Killing one that runs would seal it in an outage of KMS.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 20
            timeoutSeconds: 10
            failureThreshold: 6
          # Only a voter of a working majority counts for the disruption budget. Starting and finding peers don't wait for it.
          readinessProbe:
            httpGet: {path: "/readyz?quorum", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 4
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/coffer}
            - {name: config, mountPath: /etc/coffer/config, readOnly: true}
            - {name: trust, mountPath: /etc/coffer/trust, readOnly: true}
            # Only its own key.
            - {name: certificates, mountPath: /etc/coffer/member.pem, subPathExpr: $(POD).pem, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        - name: trust
          secret:
            secretName: {{ .Values.certificatesSecret }}
            items: [{key: ca.pem, path: ca.pem}, {key: crl.pem, path: crl.pem}]
        - name: certificates
          secret: {secretName: {{ .Values.certificatesSecret }}, defaultMode: 288}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.storage.size }}}}
