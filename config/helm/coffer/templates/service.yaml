apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "coffer.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other before they serve, and the console must reach sealed ones.
  publishNotReadyAddresses: true
  selector: {{- include "coffer.labels" . | nindent 4 }}
  ports:
    - {name: coffer, port: 27101}
    - {name: metrics, port: 9464}
