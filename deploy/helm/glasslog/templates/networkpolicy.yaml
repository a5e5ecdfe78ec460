{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "glasslog.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "glasslog.labels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress: {{ toJson .Values.networkPolicy.egress }}
  ingress:
    {{- range $name, $port := .Values.ports }}
    {{- /* A rule with an empty `from` would admit everyone. */}}
    {{- with get $.Values.networkPolicy $name }}
    - ports: [{port: {{ $port }}}]
      from: {{ toJson . }}
    {{- end }}
    {{- end }}
{{- end }}
