{{/* Pods in which an administrator runs `ctl`. One container runs after the other: the first writes
the administrator's certificate. Call these with a dict: root; command or args; mounts, if there are more. */}}

{{- define "roadstead.adminIdentity" -}}
{{ include "roadstead.adminStep" (dict "root" . "command" (list "/usr/bin/controller" "keys" "admin" "--keys=/etc/roadstead/keys/keys.json" "--out=/tmp/admin")) }}
{{- end -}}

{{- define "roadstead.adminStep" -}}
image: {{ include "roadstead.image" .root }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
command: {{- toYaml .command | nindent 2 }}
env:
  - name: ROADSTEAD_CONFIG
    value: /etc/roadstead/ctl/config.json
  - name: ROADSTEAD_CONTEXT
    value: release
resources:
  requests:
    cpu: 10m
    memory: 32Mi
  limits:
    memory: 256Mi
securityContext: {{- include "roadstead.security" .root | nindent 2 }}
volumeMounts:
  - name: tmp
    mountPath: /tmp
  - name: keys
    mountPath: /etc/roadstead/keys
    readOnly: true
  - name: ctl
    mountPath: /etc/roadstead/ctl
    readOnly: true
{{- with .mounts }}
{{ toYaml . | indent 2 }}
{{- end }}
{{- end -}}

{{- define "roadstead.adminVolumes" -}}
- name: tmp
  emptyDir:
    medium: Memory
    sizeLimit: 1Mi
- name: keys
  secret:
    secretName: {{ include "roadstead.controllersSecret" . }}
    defaultMode: 0440
- name: ctl
  configMap:
    name: {{ include "roadstead.name" . }}-ctl
{{- end -}}
