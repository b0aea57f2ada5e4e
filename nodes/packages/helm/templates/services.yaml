apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- include "greylag.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "greylag.labels" . | nindent 4 }}
  ports:
    - { name: mesh, port: 7400, protocol: UDP }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "greylag.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  # A statement is recorded at its coordinator, and only voters keep their audit logs.
  selector:
    {{- include "greylag.labels" . | nindent 4 }}
    app.kubernetes.io/component: voter
  ports:
    - { name: flight, port: 50051 }
    - { name: postgres, port: 5439 }
    - { name: https, port: 8000 }
