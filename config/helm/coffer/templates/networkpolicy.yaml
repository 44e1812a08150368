{{- if .Values.networkPolicy.enabled -}}
{{- $policy := .Values.networkPolicy -}}
# Only what comes in is limited: a rule that kept members from KMS would also hide a revocation from them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "coffer.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: coffer}]
      from:
        {{- range list "coffer.labels" "coffer.consoleLabels" "coffer.operatorLabels" }}
        - podSelector:
            matchLabels: {{- include . $ | nindent 14 }}
        {{- end }}
        {{- with $policy.clients }}{{ toYaml . | nindent 8 }}{{ end }}
    {{- /* An empty `from` would admit everybody. */}}
    {{- with $policy.prometheus }}
    - ports: [{port: metrics}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- if .Values.console.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-console
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.consoleLabels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "coffer.consoleLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- with concat $policy.console $policy.prometheus }}
  ingress:
    - ports: [{port: https}]
      from: {{- toYaml . | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}
