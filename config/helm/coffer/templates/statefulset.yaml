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
      {{- include "coffer.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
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
          {{- include "coffer.container" . | nindent 10 }}
          args:
            - --config=/etc/coffer/config/$(POD).toml
            {{- if eq (include "coffer.mayFound" .) "false" }}
            - --set=cluster.may_found=false
            {{- end }}
            {{- range $name, $value := .Values.options }}
            - {{ printf "--set=%s=%v" $name $value | quote }}
            {{- end }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: COFFER_ENDPOINTS, value: "$(POD).{{ include "coffer.domain" . }}:27101"}
            - {name: COFFER_CA_FILE, value: /etc/coffer/trust/ca.pem}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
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
          volumeMounts:
            - {name: data, mountPath: /var/lib/coffer}
            - {name: config, mountPath: /etc/coffer/config, readOnly: true}
            - {name: trust, mountPath: /etc/coffer/trust, readOnly: true}
            {{- if not .Values.certManager.enabled }}
            # Only its own key.
            - {name: certificates, mountPath: /etc/coffer/member.pem, subPathExpr: $(POD).pem, readOnly: true}
            {{- end }}
            {{- if .Values.key.tokenAudience }}
            - {name: key-token, mountPath: /var/run/secrets/coffer, readOnly: true}
            {{- end }}
            {{- if .Values.key.filesSecret }}
            - {name: key-service, mountPath: /etc/coffer/key-service, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        {{- if .Values.certManager.enabled }}
        # The files of all members: one that is mounted alone is not updated when cert-manager renews it.
        - name: trust
          {{- $arguments := list . }}
          {{- range $pod, $id := .Values.memberIds }}{{ $arguments = append $arguments (printf "member-%d" $pod) }}{{ end }}
          {{- include "coffer.certificates" $arguments | nindent 10 }}
        {{- else }}
        - name: trust
          secret:
            secretName: {{ .Values.certificatesSecret }}
            items: [{key: ca.pem, path: ca.pem}, {key: crl.pem, path: crl.pem}]
        - name: certificates
          secret: {secretName: {{ .Values.certificatesSecret }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.key.tokenAudience }}
        - name: key-token
          projected:
            sources: [{serviceAccountToken: {audience: {{ quote . }}, expirationSeconds: 3600, path: token}}]
        {{- end }}
        {{- with .Values.key.filesSecret }}
        - name: key-service
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.storage.size }}}}
