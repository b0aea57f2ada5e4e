apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "greylag.labels" . | nindent 4 }}
data:
  greylag.toml: {{ toJson .Values.config }}
  pod.sh: |
    {{- .Files.Get "pod.sh" | nindent 4 }}
{{- if .Values.workers.tokenSecret }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-worker
  labels: {{- include "greylag.labels" . | nindent 4 }}
data:
  greylag.toml: {{ .Values.workers.restrictedConfig | default "" | toJson }}
{{- end }}
{{- if not .Values.joinSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-join
  labels: {{- include "greylag.labels" . | nindent 4 }}
{{- with lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-join") }}
data: {{ toJson .data }}
{{- else }}
data:
  token: {{ randBytes 32 | sha256sum | trunc 32 | print "gl1.-.helm." | b64enc }}
{{- end }}
{{- end }}
{{- if not .Values.tlsSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-tls
  labels: {{- include "greylag.labels" . | nindent 4 }}
type: kubernetes.io/tls
{{- with lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-tls") }}
data: {{ toJson .data }}
{{- else }}
{{- $names := list "localhost" .Release.Name (printf "%s.%s.svc" .Release.Name .Release.Namespace) (print "*." (include "greylag.domain" .)) }}
{{- $ca := genCA (print .Release.Name " CA") 3650 }}
{{- $certificate := genSignedCert .Release.Name (list "127.0.0.1") (concat $names .Values.tlsNames) 3650 $ca }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}
