{{- define "roadstead.services" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "controller" }}
# For agents and clients. Any ready controller can serve any request.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "roadstead.selector" $part | nindent 4 }}
  ports:
    - name: grpc
      port: {{ .Values.service.port }}
      targetPort: grpc
      # End-to-end mutual TLS: a proxy must not terminate it.
      appProtocol: tls
---
# Headless Service for the controllers, which must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "roadstead.selector" $part | nindent 4 }}
  ports:
    - name: grpc
      port: 7443
      targetPort: grpc
      appProtocol: tls
{{- end }}
{{- include "roadstead.patched" (list . "roadstead.services") }}
