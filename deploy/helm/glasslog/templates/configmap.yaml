# Named after the keys, so that Helm refuses a second release with the same Secret.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Values.keysSecret }}-config
  labels: {{- include "glasslog.labels" . | nindent 4 }}
data:
  config.toml: {{ include "glasslog.config" . | trim | toYaml | indent 2 | trim }}
