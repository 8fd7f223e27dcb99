{{- with .Values.backup }}
{{- if and (or .enabled .restore) (not .passphraseSecret) }}
{{- fail "backup: set passphraseSecret to the name of a Secret, and keep a copy of the passphrase outside Kubernetes" }}
{{- end }}
{{- if and .restore (ne (int $.Values.controllers.replicas) 1) }}
{{- fail "backup.restore: a backup is restored to a single controller; set controllers.replicas=1 and scale up afterwards" }}
{{- end }}
{{- end }}
{{- define "roadstead.backupClaimOfOurs" }}
{{- $part := dict "root" . "part" "backup" }}
# Survives `helm uninstall`, which may be when the backups are needed.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "roadstead.backupClaim" . }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size }}
{{- end }}
{{- define "roadstead.backup" }}
{{- $part := dict "root" . "part" "backup" }}
# Backs up the cluster's state and keys, encrypted by a controller.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "roadstead.name" . }}-backup
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  # Still run a backup that missed its scheduled time.
  startingDeadlineSeconds: 36000
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 1800
      template:
        metadata:
          labels: {{- include "roadstead.podLabels" $part | nindent 12 }}
        spec:
          {{- with include "roadstead.pullSecrets" . | trim }}
          {{- . | nindent 10 }}
          {{- end }}
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{- include "roadstead.podSecurity" . | nindent 12 }}
          initContainers:
            - name: identity
              {{- include "roadstead.adminIdentity" . | nindent 14 }}
          containers:
            - name: backup
              {{- $words := list "cluster" "backup" "--passphrase-file=/etc/roadstead/passphrase/passphrase" (printf "--keep=%v" .Values.backup.keep) "/backup" }}
              {{- include "roadstead.adminStep" (dict "root" . "command" (prepend $words "/usr/bin/ctl") "mounts" (include "roadstead.backupMounts" . | fromYamlArray)) | nindent 14 }}
          volumes:
            {{- include "roadstead.adminVolumes" . | nindent 12 }}
            {{- include "roadstead.backupVolumes" . | nindent 12 }}
{{- end }}
{{- define "roadstead.backupMounts" -}}
- name: backup
  mountPath: /backup
- name: passphrase
  mountPath: /etc/roadstead/passphrase
  readOnly: true
{{- end }}
{{- define "roadstead.backupVolumes" -}}
- name: backup
  persistentVolumeClaim:
    claimName: {{ include "roadstead.backupClaim" . }}
- name: passphrase
  secret:
    secretName: {{ .Values.backup.passphraseSecret }}
    defaultMode: 0440
{{- end }}
{{- if and (or .Values.backup.enabled .Values.backup.restore) (not .Values.backup.claim) }}
{{- include "roadstead.patched" (list . "roadstead.backupClaimOfOurs") }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $nightly := include "roadstead.patched" (list . "roadstead.backup") }}
{{- $nightly }}
{{- /* Only for a claim that is not bound yet: in one with backups, that of a new, empty cluster must not become the newest. */}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "roadstead.backupClaim" .) }}
{{- if and (ne (dig "status" "phase" "" $claim) "Bound") (not .Values.backup.restore) }}
{{- $job := set (trimPrefix "\n---" $nightly | fromYaml).spec.jobTemplate.spec "backoffLimit" 8 }}
---
# The first backup, at once. Most storage classes bind a claim only when a pod uses it, and `helm --wait` waits for that. The
# name changes with the Job, which cannot be updated.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "roadstead.name" . }}-backup-{{ toJson $job | sha256sum | trunc 8 }}
  labels: {{- include "roadstead.labels" (dict "root" . "part" "backup") | nindent 4 }}
spec: {{- toYaml $job | nindent 2 }}
{{- end }}
{{- end }}
