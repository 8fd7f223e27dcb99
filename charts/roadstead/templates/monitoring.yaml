{{- define "roadstead.podMonitor" }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "roadstead.name" . }}
  labels: {{- include "roadstead.monitoringLabels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead
      app.kubernetes.io/instance: {{ .Release.Name }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alert rules know the jobs by these names.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          targetLabel: job
          replacement: roadstead-$1
        - action: replace
          sourceLabels: [job, __meta_kubernetes_pod_node_name]
          regex: roadstead-agent;(.*)
          targetLabel: node
{{- end }}
{{- define "roadstead.prometheusRule" }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "roadstead.name" . }}
  labels: {{- include "roadstead.monitoringLabels" . | nindent 4 }}
spec: {{- .Files.Get "files/prometheus-rules.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- define "roadstead.monitoringLabels" }}
{{- $common := include "roadstead.labels" (dict "root" . "part" "monitoring") | fromYaml }}
{{- mergeOverwrite $common (.Values.metrics.labels | default dict) | toYaml }}
{{- end }}
{{- /* After `helm upgrade --reuse-values` from a chart without metrics, these values are missing. */}}
{{- range $object := list "podMonitor" "prometheusRule" }}
{{- if get ($.Values.metrics | default dict) $object }}
{{- if not $.Values.metrics.enabled }}{{ fail (printf "metrics.%s needs metrics.enabled=true" $object) }}{{ end }}
{{- include "roadstead.patched" (list $ (print "roadstead." $object)) }}
{{- end }}
{{- end }}
