{{- define "roadstead.disruption" }}
{{- $part := dict "root" . "part" "controller" }}
# Evict one controller at a time. A single controller is never evicted: delete its pod yourself to drain its node.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "roadstead.name" . }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  maxUnavailable: {{ ternary 0 1 (eq (int .Values.controllers.replicas) 1) }}
  selector:
    matchLabels: {{- include "roadstead.selector" $part | nindent 6 }}
{{- end }}
{{- include "roadstead.patched" (list . "roadstead.disruption") }}
