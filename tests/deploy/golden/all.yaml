---
# Source: roadstead/templates/policy.yaml
# Controllers use one port for peers, agents and clients, who are identified by their certificates. The health port is only
# for the kubelet, which network policies do not block.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fleet
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: roadstead
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: controller
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: grpc
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: roadstead
              app.kubernetes.io/instance: fleet
        - ipBlock:
            cidr: 192.0.2.0/24
    - ports:
        - port: metrics
      from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring

---
# Source: roadstead/templates/disruption.yaml
# Evict one controller at a time. A single controller is never evicted: delete its pod yourself to drain its node.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: controller

---
# Source: roadstead/templates/context.yaml
# The contexts of `ctl` in this release's pods. `pod`: the controller in the same pod, with the administrator's certificate that
# it renews. `release`: any controller, for `helm test`.
apiVersion: v1
kind: ConfigMap
metadata:
  name: fleet-ctl
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
data:
  config.json: |
    {
      "contexts": {
        "pod": {
          "cert": "/var/lib/roadstead/controller/admin/cert.pem",
          "controllers": [
            "127.0.0.1:7443"
          ],
          "key": "/var/lib/roadstead/controller/admin/key.pem",
          "root": "/var/lib/roadstead/controller/admin/root.pem"
        },
        "release": {
          "cert": "/tmp/admin/cert.pem",
          "controllers": [
            "fleet:443"
          ],
          "key": "/tmp/admin/key.pem",
          "root": "/tmp/admin/root.pem"
        }
      },
      "current": "pod"
    }

---
# Source: roadstead/templates/services.yaml
# For agents and clients. Any ready controller can serve any request. It survives `helm uninstall`: a new Service would
# have another address than the one that agents know.
apiVersion: v1
kind: Service
metadata:
  name: fleet
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    example.com/internal: "true"
    helm.sh/resource-policy: keep
spec:
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
  ports:
    - name: grpc
      port: 443
      targetPort: grpc
      # End-to-end mutual TLS: a proxy must not terminate it.
      appProtocol: tls

---
# Source: roadstead/templates/services.yaml
# Headless Service for the controllers, which must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: fleet-peers
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
  ports:
    - name: grpc
      port: 7443
      targetPort: grpc
      appProtocol: tls

---
# Source: roadstead/templates/agents.yaml
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fleet-agent
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: agent
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  # An agent's containers stop with its pod and are rescheduled, so update one node at a time.
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: agent
  template:
    metadata:
      labels:
        app.kubernetes.io/name: roadstead
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/component: agent
        team: platform
    spec:
      imagePullSecrets:
        - name: registry
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A container engine needs the node's network, processes and cgroups.
      hostNetwork: true
      hostPID: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 60
      priorityClassName: system-node-critical
      nodeSelector:
        role: worker
      containers:
        - name: agent
          image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
          imagePullPolicy: Always
          command: [/usr/bin/agent]
          args:
            - --data-dir=/srv/roadstead
            - --run-dir=/run/fleet
            - --name=$(NODE_NAME)
            - --listen=0.0.0.0:7555
            - --advertise=$(NODE_ADDRESS):7555
            - --join=fleet.apps.svc:443
            - --stop-containers-on-exit
            - --metrics=$(NODE_ADDRESS):7556
            - "--label"
            - "disk=ssd"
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
                  name: fleet-nodes
                  key: token
            - name: ROADSTEAD_AGENT
              value: /run/fleet/agent.sock
            - name: RUST_LOG
              value: "debug"
          ports:
            - name: node
              containerPort: 7555
              hostPort: 7555
            - name: metrics
              containerPort: 7556
              hostPort: 7556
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
          resources:
            requests:
              cpu: 100m
              memory: 64Mi
          securityContext:
            privileged: true
          volumeMounts:
            - name: data
              mountPath: /srv/roadstead
            - name: run
              mountPath: /run/fleet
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
            path: /srv/roadstead
            type: DirectoryOrCreate
        - name: run
          hostPath:
            path: /run/fleet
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

---
# Source: roadstead/templates/controllers.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fleet
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  replicas: 5
  serviceName: fleet-peers
  # Start all pods at once: after an outage, none is ready until there is a quorum.
  podManagementPolicy: Parallel
  # During an upgrade, give each pod time to catch up before the next one restarts.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 4
  # A controller's volume holds its cluster membership, so it survives `helm uninstall`.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: roadstead
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: roadstead
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/component: controller
        team: platform
      annotations:
        example.com/note: "1"
    spec:
      imagePullSecrets:
        - name: registry
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Time to transfer leadership after SIGTERM.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      priorityClassName: system-cluster-critical
      nodeSelector:
        disk: nvme
      tolerations:
        - key: control-plane
          operator: Exists
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: roadstead
                    app.kubernetes.io/instance: fleet
                    app.kubernetes.io/component: controller
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: roadstead
              app.kubernetes.io/instance: fleet
              app.kubernetes.io/component: controller
      containers:
        - name: controller
          image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
          imagePullPolicy: Always
          # The same command for every pod: a member resumes, the first pod creates the cluster, and the others join.
          command: [/usr/bin/controller, join]
          args:
            - --data-dir=/var/lib/roadstead/controller
            - --listen=0.0.0.0:7443
            - --advertise=$(POD_NAME).fleet-peers.$(POD_NAMESPACE).svc:7443
            - --name=$(POD_NAME)
            - --health=0.0.0.0:7480
            - --metrics=0.0.0.0:7481
            - --keys=/etc/roadstead/keys/keys.json
            - --token=@/etc/roadstead/keys/token
            - "--network-pool"
            - "10.96.0.0/12"
            - fleet:443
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
              value: "debug"
            # Makes `kubectl exec POD -- ctl ...` work without options.
            - name: ROADSTEAD_CONFIG
              value: /etc/roadstead/ctl/config.json
          ports:
            - name: grpc
              containerPort: 7443
            - name: health
              containerPort: 7480
            - name: metrics
              containerPort: 7481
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
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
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
            secretName: fleet-root
            defaultMode: 0440
        - name: ctl
          configMap:
            name: fleet-ctl
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: fast
        resources:
          requests:
            storage: 20Gi

---
# Source: roadstead/templates/backup.yaml
# The first backup, at once. Most storage classes bind a claim only when a pod uses it, and `helm --wait` waits for that. The
# name changes with the Job, which cannot be updated.
apiVersion: batch/v1
kind: Job
metadata:
  name: fleet-backup-772b944e
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: backup
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  activeDeadlineSeconds: 1800
  backoffLimit: 8
  template:
    metadata:
      labels:
        app.kubernetes.io/component: backup
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/name: roadstead
        team: platform
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - /usr/bin/ctl
        - cluster
        - backup
        - --passphrase-file=/etc/roadstead/passphrase/passphrase
        - --keep=48
        - /backup
        env:
        - name: ROADSTEAD_CONFIG
          value: /etc/roadstead/ctl/config.json
        - name: ROADSTEAD_CONTEXT
          value: release
        image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
        imagePullPolicy: Always
        name: backup
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/roadstead/keys
          name: keys
          readOnly: true
        - mountPath: /etc/roadstead/ctl
          name: ctl
          readOnly: true
        - mountPath: /backup
          name: backup
        - mountPath: /etc/roadstead/passphrase
          name: passphrase
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      initContainers:
      - command:
        - /usr/bin/controller
        - keys
        - admin
        - --keys=/etc/roadstead/keys/keys.json
        - --out=/tmp/admin
        env:
        - name: ROADSTEAD_CONFIG
          value: /etc/roadstead/ctl/config.json
        - name: ROADSTEAD_CONTEXT
          value: release
        image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
        imagePullPolicy: Always
        name: identity
        resources:
          limits:
            memory: 256Mi
          requests:
            cpu: 10m
            memory: 32Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /tmp
          name: tmp
        - mountPath: /etc/roadstead/keys
          name: keys
          readOnly: true
        - mountPath: /etc/roadstead/ctl
          name: ctl
          readOnly: true
      restartPolicy: Never
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      volumes:
      - emptyDir:
          medium: Memory
          sizeLimit: 1Mi
        name: tmp
      - name: keys
        secret:
          defaultMode: 288
          secretName: fleet-root
      - configMap:
          name: fleet-ctl
        name: ctl
      - name: backup
        persistentVolumeClaim:
          claimName: backups
      - name: passphrase
        secret:
          defaultMode: 288
          secretName: fleet-backup

---
# Source: roadstead/templates/backup.yaml
# Backs up the cluster's state and keys, encrypted by a controller.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: fleet-backup
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: backup
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  schedule: "@hourly"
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
          labels:
            app.kubernetes.io/name: roadstead
            app.kubernetes.io/instance: fleet
            app.kubernetes.io/component: backup
            team: platform
        spec:
          imagePullSecrets:
            - name: registry
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          initContainers:
            - name: identity
              image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
              imagePullPolicy: Always
              command:
                - /usr/bin/controller
                - keys
                - admin
                - --keys=/etc/roadstead/keys/keys.json
                - --out=/tmp/admin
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
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: tmp
                  mountPath: /tmp
                - name: keys
                  mountPath: /etc/roadstead/keys
                  readOnly: true
                - name: ctl
                  mountPath: /etc/roadstead/ctl
                  readOnly: true
          containers:
            - name: backup
              image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
              imagePullPolicy: Always
              command:
                - /usr/bin/ctl
                - cluster
                - backup
                - --passphrase-file=/etc/roadstead/passphrase/passphrase
                - --keep=48
                - /backup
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
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: tmp
                  mountPath: /tmp
                - name: keys
                  mountPath: /etc/roadstead/keys
                  readOnly: true
                - name: ctl
                  mountPath: /etc/roadstead/ctl
                  readOnly: true
                - mountPath: /backup
                  name: backup
                - mountPath: /etc/roadstead/passphrase
                  name: passphrase
                  readOnly: true
          volumes:
            - name: tmp
              emptyDir:
                medium: Memory
                sizeLimit: 1Mi
            - name: keys
              secret:
                secretName: fleet-root
                defaultMode: 0440
            - name: ctl
              configMap:
                name: fleet-ctl
            - name: backup
              persistentVolumeClaim:
                claimName: backups
            - name: passphrase
              secret:
                secretName: fleet-backup
                defaultMode: 0440
---
# Source: roadstead/templates/tests/service.yaml
# `helm test`: checks that every controller votes and, if agents are enabled, creates and removes a service.
apiVersion: v1
kind: Pod
metadata:
  name: fleet-test
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: test
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  imagePullSecrets:
    - name: registry
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  initContainers:
    - name: identity
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/controller
        - keys
        - admin
        - --keys=/etc/roadstead/keys/keys.json
        - --out=/tmp/admin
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
    - name: voters
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/ctl
        - controller
        - wait
        - --voters=5
        - --timeout=30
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
    - name: create
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/ctl
        - service
        - create
        - --name
        - helm-test-1
        - --replicas
        - "1"
        - roadstead/hello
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
    - name: ps
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/ctl
        - service
        - ps
        - helm-test-1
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
    - name: rm
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/ctl
        - service
        - rm
        - helm-test-1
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
  containers:
    - name: info
      image: registry.example/roadstead@sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
      imagePullPolicy: Always
      command:
        - /usr/bin/ctl
        - cluster
        - info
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
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: tmp
          mountPath: /tmp
        - name: keys
          mountPath: /etc/roadstead/keys
          readOnly: true
        - name: ctl
          mountPath: /etc/roadstead/ctl
          readOnly: true
  volumes:
    - name: tmp
      emptyDir:
        medium: Memory
        sizeLimit: 1Mi
    - name: keys
      secret:
        secretName: fleet-root
        defaultMode: 0440
    - name: ctl
      configMap:
        name: fleet-ctl

