{{- define "roadstead.agents" }}
{{- $name := include "roadstead.name" . }}
{{- $part := dict "root" . "part" "agent" }}
{{- $metricsPort := (.Values.metrics).agentPort | default 7482 }}
{{- with .Values.agents }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ $name }}-agent
  labels: {{- include "roadstead.labels" $part | nindent 4 }}
spec:
  # An agent's containers stop with its pod and are rescheduled, so update one node at a time.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  selector:
    matchLabels: {{- include "roadstead.selector" $part | nindent 6 }}
  template:
    metadata:
      labels: {{- include "roadstead.podLabels" $part | nindent 8 }}
    spec:
      {{- with include "roadstead.pullSecrets" $ | trim }}
      {{- . | nindent 6 }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A container engine needs the node's network, processes and cgroups.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 60
      {{- with .priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: agent
          image: {{ include "roadstead.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/usr/bin/agent]
          args:
            - --data-dir={{ .dataDir }}
            - --run-dir={{ .runDir }}
            - --name=$(NODE_NAME)
            - --listen=0.0.0.0:{{ .port }}
            - --advertise=$(NODE_ADDRESS):{{ .port }}
            - --join={{ $name }}.{{ $.Release.Namespace }}.svc:{{ $.Values.service.port }}
            - --stop-containers-on-exit
            {{- if ($.Values.metrics).enabled }}
            - --metrics=$(NODE_ADDRESS):{{ $metricsPort }}
            {{- end }}
            {{- range .options }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: NODE_ADDRESS
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIP
            - name: ROADSTEAD_JOIN_TOKEN
              valueFrom:
                secretKeyRef:
                  name: {{ include "roadstead.agentsSecret" $ }}
                  key: token
            - name: ROADSTEAD_AGENT
              value: {{ .runDir }}/agent.sock
            - name: RUST_LOG
              value: {{ .log | quote }}
          ports:
            - name: node
              containerPort: {{ .port }}
              hostPort: {{ .port }}
            {{- if ($.Values.metrics).enabled }}
            - name: metrics
              containerPort: {{ $metricsPort }}
              hostPort: {{ $metricsPort }}
            {{- end }}
          startupProbe:
            exec:
              command: [/usr/bin/ctl, info]
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 300
          # Ready when containers can be started. There is no liveness probe, because a restart would stop them.
          readinessProbe:
            exec:
              command: [/usr/bin/ctl, info]
            periodSeconds: 30
            timeoutSeconds: 10
          resources: {{- toYaml .resources | nindent 12 }}
          securityContext:
            privileged: true
          volumeMounts:
            - name: data
              mountPath: {{ .dataDir }}
            - name: run
              mountPath: {{ .runDir }}
            - name: cgroup
              mountPath: /sys/fs/cgroup
            # Loop devices are created on demand, for volumes with a size.
            - name: devices
              mountPath: /dev
            - name: modules
              mountPath: /lib/modules
              readOnly: true
      volumes:
        - name: data
          hostPath:
            path: {{ .dataDir }}
            type: DirectoryOrCreate
        - name: run
          hostPath:
            path: {{ .runDir }}
            type: DirectoryOrCreate
        - name: cgroup
          hostPath:
            path: /sys/fs/cgroup
            type: Directory
        - name: devices
          hostPath:
            path: /dev
            type: Directory
        - name: modules
          hostPath:
            path: /lib/modules
            type: DirectoryOrCreate
{{- end }}
{{- end }}
{{- if .Values.agents.enabled }}
{{- include "roadstead.patched" (list . "roadstead.agents") }}
{{- end }}
