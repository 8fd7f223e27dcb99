{{- define "roadstead.services" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "controller" }}
# For agents and clients. Any ready controller can serve any request. It survives `helm uninstall`: a new Service would
# have another address than the one that agents know.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations: {{- merge (dict) .Values.service.annotations (dict "helm.sh/resource-policy" "keep") | toYaml | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  {{- range $field, $address := pick .Values.service "clusterIP" "loadBalancerIP" }}
  {{- with $address }}
  {{ $field }}: {{ quote . }}
  {{- end }}
  {{- end }}
  selector: {{- include "roadstead.selector" $part | nindent 4 }}
  ports:
    - name: grpc
      port: {{ .Values.service.port }}
      targetPort: grpc
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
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
