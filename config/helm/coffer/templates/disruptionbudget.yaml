apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | nindent 4 }}
spec:
  # In an outage of KMS, a member that was moved stays sealed and unready, so the running ones are left alone.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "coffer.labels" . | nindent 6 }}
