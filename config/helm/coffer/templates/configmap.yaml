apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | nindent 4 }}
data:
  {{- range $pod, $id := .Values.memberIds }}
  {{ $.Release.Name }}-{{ $pod }}.toml: |
    [cluster]
    id = {{ required "set clusterId" $.Values.clusterId | toJson }}
    name = {{ toJson $.Release.Name }}
    member_id = {{ int $id }}
    members = [
      {{- range $pod, $id := $.Values.memberIds }}
      { id = {{ int $id }}, address = "{{ $.Release.Name }}-{{ $pod }}.{{ include "coffer.domain" $ }}:27101" },
      {{- end }}
    ]

    [listen]
    address = "0.0.0.0:27101"

    [tls]
    mode = "require"
    ca = "/etc/coffer/trust/ca.pem"
    {{- if $.Values.certManager.enabled }}
    certificate = "/etc/coffer/trust/member-{{ $pod }}.pem"
    {{- else }}
    certificate = "/etc/coffer/member.pem"
    crl = "/etc/coffer/trust/crl.pem"
    {{- end }}

    [identity]
    mode = "require"
    operators = ["CN=operator"]
    consoles = ["CN=coffer-admin"]

    [storage]
    data_dir = "/var/lib/coffer/data"

    [encryption]
    cmk_arn = {{ required "set key.arn" $.Values.key.arn | toJson }}
    regions = {{ toJson $.Values.key.regions }}
    role_arn = {{ toJson $.Values.key.roleArn }}
    external_id = {{ toString $.Values.key.externalId | toJson }}
    {{- range $service, $options := $.Values.key.login }}

    [encryption.{{ $service }}]
    {{- range $name, $value := $options }}
    {{ toJson $name }} = {{ toJson $value }}
    {{- end }}
    {{- end }}

    [log]
    format = "json"

    [metrics]
    address = "0.0.0.0:9464"
  {{- end }}
