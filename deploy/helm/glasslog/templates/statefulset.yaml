{{- /* Only an install is refused: the access mode of an existing volume claim cannot change. */ -}}
{{- $isOld := semverCompare "<1.32.0-0" .Capabilities.KubeVersion.Version }}
{{- if and .Release.IsInstall $isOld (eq .Values.persistence.accessMode "ReadWriteOncePod") }}
{{- fail "Before 1.32, Kubernetes skips fsGroup for ReadWriteOncePod volumes of many storage drivers, so the node could not write its store. Next: add --set persistence.accessMode=ReadWriteOnce" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "glasslog.labels" . | nindent 4 }}
spec:
  replicas: 1  # two processes with one validator's keys can sign conflicting votes
  podManagementPolicy: Parallel  # with OrderedReady, an unready pod blocks the update that repairs it
  serviceName: {{ .Release.Name }}-probes
  selector:
    matchLabels: {{- include "glasslog.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "glasslog.labels" . | nindent 8 }}
      annotations:
        {{- $own := dict "checksum/config" (include "glasslog.config" . | sha256sum) }}
        {{- $_ := set $own "kubectl.kubernetes.io/default-container" "node" }}
        {{- merge $own .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # Commands create and destroy keys, so the keys are kept on the volume. The Secret is copied only into a new one.
        - name: keys
          {{- include "glasslog.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          command:
            - sh
            - -euc
            - |
              if [ "$POD" != {{ .Release.Name }}-0 ]; then
                echo "$POD would be a second node with the same keys. Next: kubectl scale statefulset {{ .Release.Name }} --namespace {{ .Release.Namespace }} --replicas 1" >&2
                exit 2
              fi
              umask 077
              cd /var/lib/glasslog
              mkdir -p node
              [ ! -d keys ] || exit 0
              for file in /etc/glasslog/keys/*; do
                copy=keys.new/`basename "$file" | sed 's|^\(epoch-[0-9]*\)\.|\1/|'`
                mkdir -p "${copy%/*}"
                cat "$file" >"$copy"
              done
              sync -f keys.new
              mv keys.new keys
          volumeMounts:
            - {name: keys, mountPath: /etc/glasslog/keys, readOnly: true}
            - {name: data, mountPath: /var/lib/glasslog}
      containers:
        - name: node
          {{- include "glasslog.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          workingDir: /etc/glasslog/config
          {{- if .Values.maintenance }}
          command: [timeout, "0", sleep, infinity]  # as process 1, sleep would ignore SIGTERM
          {{- else }}
          command: [glasslog, node, run, --node, /etc/glasslog/config/config.toml]
          {{- include "glasslog.probes" (list "probes" "/ready") | nindent 10 }}
          {{- end }}
          ports:
            {{- range $name, $port := omit .Values.ports "public" }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          {{- if .Values.passphraseSecret }}
          env:
            - {name: GLASSLOG_PASSPHRASE_FILE, value: /etc/glasslog/passphrase/passphrase}
          {{- end }}
          volumeMounts:
            - {name: config, mountPath: /etc/glasslog/config, readOnly: true}
            - {name: network, mountPath: /etc/glasslog/network, readOnly: true}
            - {name: private, mountPath: /run/glasslog}
            - {name: data, mountPath: /var/lib/glasslog}
            - {name: scratch, mountPath: /tmp}
            {{- if .Values.tokensSecret }}
            - {name: tokens, mountPath: /etc/glasslog/tokens, readOnly: true}
            {{- end }}
            {{- if .Values.passphraseSecret }}
            - {name: passphrase, mountPath: /etc/glasslog/passphrase, readOnly: true}
            {{- end }}
        {{- if and .Values.public.enabled (not .Values.maintenance) }}
        # It gets no key or admin socket, and no token but the one for relaying (http.relay).
        - name: public
          {{- include "glasslog.container" . | nindent 10 }}
          resources: {{ toJson .Values.public.resources }}
          # Processes that share a store need different process ids (LMDB), and the node is 1 in its container.
          # `timeout 0` runs a child without a time limit, and forwards signals to it.
          command: [timeout, "0", glasslog, node, serve-public, --node, /etc/glasslog/config/config.toml]
          {{- include "glasslog.probes" (list "public" "/checkpoint") | nindent 10 }}
          ports:
            - {name: public, containerPort: {{ .Values.ports.public }}}
          volumeMounts:
            - {name: config, mountPath: /etc/glasslog/config, readOnly: true}
            - {name: network, mountPath: /etc/glasslog/network, readOnly: true}
            - {name: data, subPath: node, mountPath: /var/lib/glasslog/node}  # readers write to LMDB's lock file
        {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ .Values.keysSecret }}-config}}
        - {name: network, configMap: {name: {{ quote .Values.networkConfigMap }}}}
        - {name: private, emptyDir: {medium: Memory, sizeLimit: 16Mi}}
        - {name: scratch, emptyDir: {}}
        {{- range $name := list "keys" "tokens" "passphrase" }}
        {{- with get $.Values (print $name "Secret") }}
        - {name: {{ $name }}, secret: {secretName: {{ quote . }}, defaultMode: 288}}  # 0440
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [{{ .Values.persistence.accessMode }}]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .Values.persistence.size }}}}
