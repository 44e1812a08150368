{{- define "coffer.labels" -}}
app.kubernetes.io/name: coffer
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* The other pods have other names, so that the members' service and disruption budget don't select them. */}}
{{- define "coffer.consoleLabels" -}}
app.kubernetes.io/name: coffer-admin
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "coffer.operatorLabels" -}}
app.kubernetes.io/name: coffer-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* "true" if a member may found a new replica set on an empty volume, and else "false". */}}
{{- define "coffer.mayFound" -}}
{{- if kindIs "bool" .Values.mayFound }}{{ .Values.mayFound }}{{ else }}{{ .Release.IsInstall }}{{ end }}
{{- end }}

{{/* What follows a pod's name in its address. */}}
{{- define "coffer.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The members' addresses, separated by commas. */}}
{{- define "coffer.endpoints" -}}
{{- range $pod, $id := .Values.memberIds }}
{{- if $pod }},{{ end }}{{ $.Release.Name }}-{{ $pod }}.{{ include "coffer.domain" $ }}:27101
{{- end }}
{{- end }}

{{- define "coffer.consoleService" -}}
{{ .Release.Name }}-console.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* What all pods have in common. */}}
{{- define "coffer.pod" -}}
# The variables of a service called coffer-… would be read as options.
enableServiceLinks: false
imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 2 }}
nodeSelector: {{- toYaml .Values.nodeSelector | nindent 2 }}
tolerations: {{- toYaml .Values.tolerations | nindent 2 }}
securityContext:
  runAsNonRoot: true
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "coffer.container" -}}
image: {{ required "set image" .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The source of a volume with ca.pem and NAME.pem for each further argument: (list $ NAME…). */}}
{{- define "coffer.certificates" -}}
{{- $root := first . -}}
projected:
  # 0440, for the group of fsGroup.
  defaultMode: 288
  sources:
    {{- range $place, $name := rest . }}
    - secret:
        {{- if $root.Values.certManager.enabled }}
        name: {{ $root.Release.Name }}-{{ $name }}-tls
        items:
          - {key: tls-combined.pem, path: {{ $name }}.pem}
          {{- if not $place }}
          - {key: ca.crt, path: ca.pem}
          {{- end }}
        {{- else }}
        name: {{ $root.Values.certificatesSecret }}
        # A Secret without the operator's certificate must not hold up an upgrade.
        optional: {{ eq $name "operator" }}
        items:
          - {key: {{ $name }}.pem, path: {{ $name }}.pem}
          {{- if not $place }}
          - {key: ca.pem, path: ca.pem}
          {{- end }}
        {{- end }}
    {{- end }}
{{- end }}

{{- define "coffer.operatorEnv" -}}
- {name: COFFER_ENDPOINTS, value: {{ include "coffer.endpoints" . | quote }}}
- {name: COFFER_CA_FILE, value: /etc/coffer/operator/ca.pem}
- {name: COFFER_CERTIFICATE_FILE, value: /etc/coffer/operator/operator.pem}
{{- end }}
