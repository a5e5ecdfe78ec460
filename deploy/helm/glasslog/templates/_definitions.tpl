{{- define "glasslog.labels" -}}
app.kubernetes.io/name: glasslog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* A table as TOML with dotted keys. toToml would write integers as floats. Arguments: prefix, table. */}}
{{- define "glasslog.toml" }}
{{- $prefix := first . }}
{{- range $key, $value := last . }}
{{- $name := print $prefix (toJson $key) }}
{{- if kindIs "map" $value }}{{ include "glasslog.toml" (list (print $name ".") $value) }}
{{- else }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "glasslog.config" }}
{{- $ports := .Values.ports }}
{{- $http := dict "bind" (print "0.0.0.0:" $ports.api) "allow_remote" true "token_scopes" list }}
{{- $_ := set $http "public_bind" (print "0.0.0.0:" $ports.public) }}
{{- $_ = set $http "probe_bind" (print "0.0.0.0:" $ports.probes) }}
{{- $_ = set $http "admin_bind" "unix:/run/glasslog/admin.sock" }}
{{- if .Values.tokensSecret }}{{ $_ = set $http "named_tokens_file" "/etc/glasslog/tokens/tokens.toml" }}{{ end }}
{{- $fixed := dict "data" "/var/lib/glasslog/node/data" "keys" "/var/lib/glasslog/keys" "http" $http }}
{{- $_ = set $fixed "genesis" "/etc/glasslog/network/genesis" }}
{{- $_ = set $fixed "network" (dict "listen" (print "0.0.0.0:" $ports.peers)) }}
{{- $_ = set $fixed "explorer" (dict "copies" "/etc/glasslog/network/copies") }}
{{- include "glasslog.toml" (list "" (mergeOverwrite (deepCopy .Values.config) $fixed)) }}
{{- end }}

{{- define "glasslog.container" -}}
image: {{ .Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Liveness asks only whether the process answers: a restart cures neither lag nor a missing quorum. */}}
{{- define "glasslog.probes" -}}
startupProbe:
  httpGet: {path: /health, port: {{ first . }}}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 360
livenessProbe:
  httpGet: {path: /health, port: {{ first . }}}
  periodSeconds: 20
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  httpGet: {path: {{ last . }}, port: {{ first . }}}
  periodSeconds: 10
  timeoutSeconds: 5
{{- end }}
