{{- if ne (empty .Values.keys.controllersSecret) (empty .Values.keys.agentsSecret) }}
{{- fail "keys: name both Secrets, controllersSecret and agentsSecret, or neither; their tokens belong together" }}
{{- end }}
{{- define "roadstead.keys" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "keys" }}
{{- $secret := include "roadstead.controllersSecret" . }}
# Creates the cluster's keys before the first controller starts. It is idempotent: existing keys are kept. The Secrets are not
# part of the release, so they survive `helm uninstall`, like the controllers' volumes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-keys
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-keys
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $secret }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-keys
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-keys
subjects:
  - kind: ServiceAccount
    name: {{ $name }}-keys
    namespace: {{ .Release.Namespace }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-keys
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 5
  activeDeadlineSeconds: 300
  # Helm does not remove a hook that has failed. Its logs stay for this long.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {{- include "roadstead.podLabels" $part | nindent 8 }}
    spec:
      {{- with include "roadstead.pullSecrets" . | trim }}
      {{- . | nindent 6 }}
      {{- end }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-keys
      automountServiceAccountToken: true
      securityContext: {{- include "roadstead.podSecurity" . | nindent 8 }}
      containers:
        - name: keys
          image: {{ include "roadstead.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/controller, keys, make]
          args:
            - --founder={{ $name }}-0
            - --controllers={{ $secret }}
            - --agents={{ include "roadstead.agentsSecret" . }}
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext: {{- include "roadstead.security" . | nindent 12 }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
{{- end }}
{{- if not .Values.keys.controllersSecret }}
{{- include "roadstead.patched" (list . "roadstead.keys") }}
{{- end }}
