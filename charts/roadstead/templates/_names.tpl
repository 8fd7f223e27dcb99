{{/* The names and labels that several objects share. */}}

{{- define "roadstead.name" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride -}}
{{- else if contains "roadstead" .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-roadstead" .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{/* Selector labels, which are immutable. Call with a dict: root, part. */}}
{{- define "roadstead.selector" -}}
app.kubernetes.io/name: roadstead
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .part }}
{{- end -}}

{{/* Pod labels omit the versions; otherwise every chart change would restart the pods and stop the agents' containers. */}}
{{- define "roadstead.podLabels" -}}
{{ include "roadstead.selector" . }}
{{- with .root.Values.labels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "roadstead.labels" -}}
{{ include "roadstead.podLabels" . }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .root.Chart.Name .root.Chart.Version }}
{{- end -}}

{{- define "roadstead.image" -}}
{{- with .Values.image -}}
{{- if .digest -}}
{{ .repository }}@{{ .digest }}
{{- else -}}
{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "roadstead.pullSecrets" -}}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The key Secrets: the first gives full control of the cluster, the second lets nodes join. */}}
{{- define "roadstead.controllersSecret" -}}
{{- .Values.keys.controllersSecret | default (printf "%s-keys" (include "roadstead.name" .)) -}}
{{- end -}}
{{- define "roadstead.agentsSecret" -}}
{{- .Values.keys.agentsSecret | default (printf "%s-join" (include "roadstead.name" .)) -}}
{{- end -}}

{{/* The PersistentVolumeClaim for backups. */}}
{{- define "roadstead.backupClaim" -}}
{{- .Values.backup.claim | default (printf "%s-backup" (include "roadstead.name" .)) -}}
{{- end -}}

{{/* The security contexts of all pods except the agents'. */}}
{{- define "roadstead.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end -}}
{{- define "roadstead.security" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}
