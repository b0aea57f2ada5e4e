{{- $replicas := int .Values.voters.replicas }}
{{- if not (has $replicas (list 1 3 5)) }}{{ fail "voters.replicas must be 1, 3 or 5" }}{{ end }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (print .Release.Name "-voter") }}
{{- if and $running (not (has (int $running.spec.replicas) (list 0 $replicas))) }}
{{- fail "voters.replicas cannot be changed: add workers instead" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-voter
  labels: {{- include "greylag.labels" . | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  {{- include "greylag.pods" (list . "voter" .Values.voters) | nindent 2 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.voters.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.voters.storage }}
---
{{ include "greylag.budget" (list . "voter") }}
