{{- define "roadstead.policy" }}
{{- $part := dict "root" . "part" "controller" }}
# Controllers use one port for peers, agents and clients, who are identified by their certificates. The health port is only
# for the kubelet, which network policies do not block.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "roadstead.name" . }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "roadstead.selector" $part | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: grpc
      {{- with .Values.networkPolicy.clients }}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: roadstead
              app.kubernetes.io/instance: {{ $.Release.Name }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if (.Values.metrics).enabled }}
    - ports:
        - port: metrics
      {{- with .Values.metrics.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
{{- include "roadstead.patched" (list . "roadstead.policy") }}
{{- end }}
