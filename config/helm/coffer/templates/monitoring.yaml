{{- if .Values.monitoring.enabled -}}
{{- $client := and .Values.console.enabled .Values.monitoring.consoleClientSecret -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "coffer.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      # A denied member answers for about half a minute, and must be scraped in that time.
      interval: 10s
      # The labels that the rules and the dashboard select by.
      relabelings:
        - {action: replace, targetLabel: job, replacement: coffer}
        - {action: replace, targetLabel: cluster, replacement: {{ quote .Release.Name }}}
{{- if $client }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}-console
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.consoleLabels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "coffer.consoleLabels" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: 10s
      tlsConfig: &tls
        serverName: {{ include "coffer.consoleService" . }}
        {{- if .Values.certManager.enabled }}
        ca: {secret: {name: {{ .Release.Name }}-website-tls, key: ca.crt}}
        {{- else }}
        ca: {secret: {name: {{ .Values.certificatesSecret }}, key: ca.pem}}
        {{- end }}
      oauth2:
        tokenUrl: https://{{ include "coffer.consoleService" . }}:8443/api/oauth/token
        clientId: {secret: {name: {{ $client }}, key: id}}
        clientSecret: {name: {{ $client }}, key: secret}
        tlsConfig: *tls
      relabelings:
        - {action: replace, targetLabel: job, replacement: coffer-admin}
{{- end }}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | fromYaml | merge (dict) .Values.monitoring.labels | toYaml | nindent 4 }}
spec:
  {{- .Files.Get "files/alerts.yml" | replace "{{ $externalLabels.coffer_console }}" .Values.console.url | nindent 2 }}
{{- end }}
{{- end }}
