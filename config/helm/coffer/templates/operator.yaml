{{- if .Values.operator.enabled -}}
# A shell with the operator's certificate, for `kubectl exec`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-operator
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.operatorLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "coffer.operatorLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "coffer.operatorLabels" . | nindent 8 }}
    spec:
      {{- include "coffer.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      # As the first process of its container, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      containers:
        - name: coffer
          {{- include "coffer.container" . | nindent 10 }}
          command: [sleep, infinity]
          env: {{- include "coffer.operatorEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          volumeMounts:
            - {name: operator, mountPath: /etc/coffer/operator, readOnly: true}
      volumes:
        - name: operator
          {{- include "coffer.certificates" (list . "operator") | nindent 10 }}
{{- end }}
