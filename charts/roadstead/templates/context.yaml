{{- define "roadstead.context" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "controller" }}
{{- $contexts := dict }}
{{- range $context, $place := dict "pod" (list "127.0.0.1:7443" "/var/lib/roadstead/controller/admin") "release" (list (printf "%s:%v" $name .Values.service.port) "/tmp/admin") }}
{{- $admin := last $place }}
{{- $_ := set $contexts $context (dict "controllers" (list (first $place)) "root" (printf "%s/root.pem" $admin) "cert" (printf "%s/cert.pem" $admin) "key" (printf "%s/key.pem" $admin)) }}
{{- end }}
# The contexts of `ctl` in this release's pods. `pod`: the controller in the same pod, with the administrator's certificate that
# it renews. `release`: any controller, for `helm test`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-ctl
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
data:
  config.json: |
    {{- dict "current" "pod" "contexts" $contexts | toPrettyJson | nindent 4 }}
{{- end }}
{{- include "roadstead.patched" (list . "roadstead.context") }}
