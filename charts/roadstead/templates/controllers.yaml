{{- define "roadstead.controllers" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "controller" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  replicas: {{ .Values.controllers.replicas }}
  serviceName: {{ $name }}-peers
  # Start all pods at once: after an outage, none is ready until there is a quorum.
  podManagementPolicy: Parallel
  # During an upgrade, give each pod time to catch up before the next one restarts.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: {{ .Values.controllers.updatePartition }}
  # A controller's volume holds its cluster membership, so it survives `helm uninstall`.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "roadstead.selector" $part | nindent 6 }}
  template:
    metadata:
      labels: {{- include "roadstead.podLabels" $part | nindent 8 }}
      {{- with .Values.controllers.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- with include "roadstead.pullSecrets" . | trim }}
      {{- . | nindent 6 }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Time to transfer leadership after SIGTERM.
      terminationGracePeriodSeconds: 60
      securityContext: {{- include "roadstead.podSecurity" . | nindent 8 }}
      {{- with .Values.controllers.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.controllers.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.controllers.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.controllers.spread "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "roadstead.selector" $part | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "roadstead.selector" $part | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        {{- if eq .Values.controllers.spread "even" }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "roadstead.selector" $part | nindent 14 }}
        {{- end }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "roadstead.selector" $part | nindent 14 }}
      {{- with .Values.backup.restore }}
      initContainers:
        # Does nothing if the volume already holds a cluster.
        - name: restore
          image: {{ include "roadstead.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/usr/bin/controller, restore]
          args:
            - --if-empty
            - --data-dir=/var/lib/roadstead/controller
            - --passphrase-file=/etc/roadstead/passphrase/passphrase
            - /backup{{ if ne . "newest" }}/{{ . }}{{ end }}
          resources: {{- toYaml $.Values.controllers.resources | nindent 12 }}
          securityContext: {{- include "roadstead.security" $ | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/roadstead
            {{- include "roadstead.backupMounts" $ | nindent 12 }}
      {{- end }}
      containers:
        - name: controller
          image: {{ include "roadstead.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # The same command for every pod: a member resumes, the first pod creates the cluster, and the others join.
          command: [/usr/bin/controller, join]
          args:
            - --data-dir=/var/lib/roadstead/controller
            - --listen=0.0.0.0:7443
            - --advertise=$(POD_NAME).{{ $name }}-peers.$(POD_NAMESPACE).svc:7443
            - --name=$(POD_NAME)
            - --health=0.0.0.0:7480
            {{- if ($.Values.metrics).enabled }}
            - --metrics=0.0.0.0:7481
            {{- end }}
            - --keys=/etc/roadstead/keys/keys.json
            - --token=@/etc/roadstead/keys/token
            {{- range .Values.controllers.options }}
            - {{ . | quote }}
            {{- end }}
            - {{ $name }}:{{ .Values.service.port }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: RUST_LOG
              value: {{ .Values.controllers.log | quote }}
            # Makes `kubectl exec POD -- ctl ...` work without options.
            - name: ROADSTEAD_CONFIG
              value: /etc/roadstead/ctl/config.json
          ports:
            - name: grpc
              containerPort: 7443
            - name: health
              containerPort: 7480
            {{- if ($.Values.metrics).enabled }}
            - name: metrics
              containerPort: 7481
            {{- end }}
          # Replaying a long Raft log can take minutes.
          startupProbe:
            httpGet:
              path: /startupz
              port: health
            periodSeconds: 2
            failureThreshold: 300
          readinessProbe:
            httpGet:
              path: /readyz
              port: health
            periodSeconds: 3
            failureThreshold: 2
          # Independent of the other controllers: a network partition must not restart them all.
          livenessProbe:
            httpGet:
              path: /livez
              port: health
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.controllers.resources | nindent 12 }}
          securityContext: {{- include "roadstead.security" . | nindent 12 }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/roadstead
            - name: keys
              mountPath: /etc/roadstead/keys
              readOnly: true
            - name: ctl
              mountPath: /etc/roadstead/ctl
              readOnly: true
      volumes:
        - name: keys
          secret:
            secretName: {{ include "roadstead.controllersSecret" . }}
            defaultMode: 0440
        - name: ctl
          configMap:
            name: {{ $name }}-ctl
        {{- if .Values.backup.restore }}
        {{- include "roadstead.backupVolumes" . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.controllers.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.controllers.storage.size }}
{{- end }}
{{- include "roadstead.patched" (list . "roadstead.controllers") }}
