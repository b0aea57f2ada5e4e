{{- if and .Values.workers.keySecret .Values.workers.tokenSecret }}
{{- fail "set either workers.keySecret or workers.tokenSecret" }}
{{- end }}
{{- if or .Values.workers.keySecret .Values.workers.tokenSecret }}
{{- $scales := gt (int .Values.workers.maxReplicas) (int .Values.workers.replicas) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-worker
  labels: {{- include "greylag.labels" . | nindent 4 }}
spec:
  {{- if not $scales }}
  replicas: {{ .Values.workers.replicas }}
  {{- end }}
  {{- include "greylag.pods" (list . "worker" .Values.workers) | nindent 2 }}
---
{{ include "greylag.budget" (list . "worker") }}
{{- if $scales }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ .Release.Name }}-worker
  labels: {{- include "greylag.labels" . | nindent 4 }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ .Release.Name }}-worker }
  minReplicas: {{ max 1 .Values.workers.replicas }}
  maxReplicas: {{ .Values.workers.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: { type: Utilization, averageUtilization: {{ .Values.workers.targetCpuPercent }} }
  behavior:
    scaleDown:
      policies:
        - { type: Pods, value: 1, periodSeconds: 60 }
{{- end }}
{{- end }}
