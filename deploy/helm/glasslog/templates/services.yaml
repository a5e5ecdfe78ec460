{{- range $port := list "peers" "api" "public" "probes" }}
{{- if or (ne $port "public") $.Values.public.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $port }}
  labels: {{- include "glasslog.labels" $ | nindent 4 }}
  {{- if eq $port "peers" }}
  annotations: {{ toJson $.Values.peerService.annotations }}
  {{- end }}
spec:
  {{- if eq $port "peers" }}
  type: {{ $.Values.peerService.type }}
  {{- else if eq $port "probes" }}
  clusterIP: None
  {{- end }}
  # A node becomes ready only through its peers. Meanwhile it still queues submissions, and serves reads and metrics.
  publishNotReadyAddresses: true
  selector: {{- include "glasslog.labels" $ | nindent 4 }}
  ports:
    - {name: {{ $port }}, port: {{ get $.Values.ports $port }}, targetPort: {{ $port }}}
{{- end }}
{{- end }}
