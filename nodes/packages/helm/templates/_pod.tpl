{{- define "greylag.labels" -}}
app.kubernetes.io/name: greylag
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "greylag.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{/* What the StatefulSets of voters and workers share. Takes the root, the kind of node, and its values. */}}
{{- define "greylag.pods" -}}
{{- $root := index . 0 }}{{ $kind := index . 1 }}{{ $own := index . 2 }}
{{- with $root }}
{{- $domain := include "greylag.domain" . }}
{{- $restricted := and (eq $kind "worker") $own.tokenSecret }}
{{- $config := .Values.config }}
{{- if $restricted }}{{ $config = $own.restrictedConfig | default "" }}{{ end }}
{{- $seeds := list }}{{ $servers := list }}
{{- range until (int .Values.voters.replicas) }}
{{- $seeds = append $seeds (printf "%s-voter-%d.%s:7400" $root.Release.Name . $domain) }}
{{- $servers = append $servers (printf "%s-voter-%d.%s:50051" $root.Release.Name . $domain) }}
{{- end -}}
serviceName: {{ .Release.Name }}-nodes
# No voter is ready before all of them have met.
podManagementPolicy: Parallel
minReadySeconds: 10
selector:
  matchLabels:
    {{- include "greylag.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $kind }}
template:
  metadata:
    labels:
      {{- include "greylag.labels" . | nindent 6 }}
      app.kubernetes.io/component: {{ $kind }}
      {{- range $name, $value := .Values.podLabels }}
      {{ quote $name }}: {{ quote $value }}
      {{- end }}
    annotations: {{ merge (dict "checksum/config" (sha256sum $config)) .Values.podAnnotations | toJson }}
  spec:
    # After the drain come `timing.stop_grace_ms` and the stop itself.
    terminationGracePeriodSeconds: {{ add .Values.drainSeconds 40 }}
    {{- if and .Values.serviceAccount (not $restricted) }}
    serviceAccountName: {{ quote .Values.serviceAccount }}
    {{- end }}
    automountServiceAccountToken: false
    # Their variables would begin with GREYLAG_.
    enableServiceLinks: false
    imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
    nodeSelector: {{ toJson $own.nodeSelector }}
    tolerations: {{ toJson $own.tolerations }}
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            {{- include "greylag.labels" . | nindent 12 }}
            app.kubernetes.io/component: {{ $kind }}
    securityContext:
      runAsNonRoot: true
      runAsUser: 7400
      runAsGroup: 7400
      fsGroup: 7400
      fsGroupChangePolicy: OnRootMismatch
      seccompProfile: { type: RuntimeDefault }
    containers:
      - name: greylag
        image: {{ printf "%s:%v" (required "set image.repository: no image is published" .Values.image.repository) (.Values.image.tag | default .Chart.AppVersion) | quote }}
        {{- if $restricted }}
        command: [greylag, node]
        envFrom: {{ $own.restrictedEnvFrom | default list | toJson }}
        {{- else }}
        command: [sh, /etc/greylag/config/pod.sh, start-{{ $kind }}]
        lifecycle:
          preStop:
            exec:
              command: [sh, /etc/greylag/config/pod.sh, stop-{{ $kind }}]
        envFrom: {{ toJson .Values.envFrom }}
        {{- end }}
        env:
          - { name: GREYLAG_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          - { name: GREYLAG_CONFIG, value: /etc/greylag/config/greylag.toml }
          # The root of a volume belongs to another user.
          - { name: GREYLAG_DATA_DIR, value: /var/lib/greylag/node }
          - { name: GREYLAG_LISTEN, value: "0.0.0.0:7400" }
          - { name: GREYLAG_ADVERTISE, value: "$(GREYLAG_NAME).{{ $domain }}:7400" }
          - { name: GREYLAG_SEEDS, value: {{ toJson $seeds | quote }} }
          - { name: GREYLAG_EXPECT, value: {{ .Values.voters.replicas | quote }} }
          {{- if $restricted }}
          - { name: GREYLAG_JOIN_TOKEN, value: "file:/etc/greylag/credential/token" }
          # SIGTERM lets it finish its stages, and the leader removes it afterwards.
          - { name: GREYLAG_TIMING__STOP_GRACE_MS, value: {{ mul .Values.drainSeconds 1000 | quote }} }
          {{- else }}
          - { name: GREYLAG_HTTP__LISTEN, value: "0.0.0.0:8000" }
          - { name: GREYLAG_GATEWAY__CERTIFICATE, value: /etc/greylag/tls/tls.crt }
          - { name: GREYLAG_GATEWAY__KEY, value: /etc/greylag/tls/tls.key }
          - { name: GREYLAG_TLS_CA, value: /etc/greylag/tls/ca.crt }
          - { name: DRAIN_SECONDS, value: {{ .Values.drainSeconds | quote }} }
          {{- if eq $kind "voter" }}
          - { name: GREYLAG_JOIN_TOKEN, value: "file:/etc/greylag/credential/token" }
          - { name: GREYLAG_FLIGHT__LISTEN, value: "0.0.0.0:50051" }
          - { name: GREYLAG_FLIGHT__ADVERTISE, value: "$(GREYLAG_NAME).{{ $domain }}:50051" }
          - { name: GREYLAG_POSTGRES__LISTEN, value: "0.0.0.0:5439" }
          {{- else }}
          - { name: WORKER_KEY_FILE, value: /etc/greylag/credential/key }
          - { name: VOTERS, value: {{ join "," $servers | quote }} }
          {{- end }}
          {{- end }}
        ports:
          - { name: mesh, containerPort: 7400, protocol: UDP }
        {{- if $restricted }}
        # It has no gateway. The command reads the status that the node writes to its data directory.
        readinessProbe:
          exec: { command: [greylag, status] }
          periodSeconds: 5
          timeoutSeconds: 5
        {{- else }}
          - { name: http, containerPort: 8000 }
        # The checks open once the node is a member.
        startupProbe:
          httpGet: { path: /health/live, port: http, scheme: HTTPS }
          periodSeconds: 2
          failureThreshold: 300
        livenessProbe:
          httpGet: { path: /health/live, port: http, scheme: HTTPS }
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet: { path: /health/ready, port: http, scheme: HTTPS }
          periodSeconds: 3
          timeoutSeconds: 3
        {{- end }}
        resources: {{ toJson $own.resources }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: { drop: [ALL] }
        volumeMounts:
          - { name: data, mountPath: /var/lib/greylag }
          - { name: tmp, mountPath: /tmp }
          - { name: config, mountPath: /etc/greylag/config }
          - { name: credential, mountPath: /etc/greylag/credential }
          {{- if not $restricted }}
          - { name: tls, mountPath: /etc/greylag/tls }
          {{- range .Values.volumeMounts }}
          - {{ toJson . }}
          {{- end }}
          {{- end }}
    volumes:
      - { name: tmp, emptyDir: {} }
      {{- if eq $kind "voter" }}
      - { name: credential, secret: { secretName: {{ .Values.joinSecret | default (print .Release.Name "-join") | quote }} } }
      {{- else }}
      - { name: credential, secret: { secretName: {{ $own.keySecret | default $own.tokenSecret | quote }} } }
      - { name: data, emptyDir: { sizeLimit: {{ quote $own.storage }} } }
      {{- end }}
      {{- if $restricted }}
      - { name: config, configMap: { name: {{ .Release.Name }}-worker } }
      {{- else }}
      - { name: config, configMap: { name: {{ .Release.Name }} } }
      - { name: tls, secret: { secretName: {{ .Values.tlsSecret | default (print .Release.Name "-tls") | quote }} } }
      {{- range .Values.volumes }}
      - {{ toJson . }}
      {{- end }}
      {{- end }}
{{- end }}
{{- end }}

{{/* One pod of a kind at a time: voters keep their majority, and a statement survives the loss of one worker. */}}
{{- define "greylag.budget" -}}
{{- $root := index . 0 }}{{ $kind := index . 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $root.Release.Name }}-{{ $kind }}
  labels: {{- include "greylag.labels" $root | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "greylag.labels" $root | nindent 6 }}
      app.kubernetes.io/component: {{ $kind }}
{{- end }}
