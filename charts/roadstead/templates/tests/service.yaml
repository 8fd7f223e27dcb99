{{- define "roadstead.test" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "test" }}
# `helm test`: checks that every controller votes and, if agents are enabled, creates and removes a service.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- with include "roadstead.pullSecrets" . | trim }}
  {{- . | nindent 2 }}
  {{- end }}
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "roadstead.podSecurity" . | nindent 4 }}
  initContainers:
    - name: identity
      {{- include "roadstead.adminIdentity" . | nindent 6 }}
    - name: voters
      {{- include "roadstead.adminStep" (dict "root" . "command" (list "/usr/bin/ctl" "controller" "wait" (printf "--voters=%v" .Values.controllers.replicas) "--timeout=30")) | nindent 6 }}
    {{- if .Values.agents.enabled }}
    {{- $service := printf "helm-test-%d" .Release.Revision }}
    {{- range list (list "create" "--name" $service "--replicas" "1" "roadstead/hello") (list "ps" $service) (list "rm" $service) }}
    - name: {{ first . }}
      {{- include "roadstead.adminStep" (dict "root" $ "command" (concat (list "/usr/bin/ctl" "service") .)) | nindent 6 }}
    {{- end }}
    {{- end }}
  containers:
    - name: info
      {{- include "roadstead.adminStep" (dict "root" . "command" (list "/usr/bin/ctl" "cluster" "info")) | nindent 6 }}
  volumes: {{- include "roadstead.adminVolumes" . | nindent 4 }}
{{- end }}
{{- include "roadstead.patched" (list . "roadstead.test") }}
