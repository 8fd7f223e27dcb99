---
# Source: roadstead/templates/policy.yaml
# Controllers use one port for peers, agents and clients, who are identified by their certificates. The health port is only
# for the kubelet, which network policies do not block.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: fleet-roadstead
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

---
# Source: roadstead/templates/disruption.yaml
# Evict one controller at a time. A single controller is never evicted: delete its pod yourself to drain its node.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet-roadstead
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  maxUnavailable: 0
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
  name: fleet-roadstead-ctl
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
            "fleet-roadstead:7443"
          ],
          "key": "/tmp/admin/key.pem",
          "root": "/tmp/admin/root.pem"
        }
      },
      "current": "pod"
    }

---
# Source: roadstead/templates/objects.yaml
apiVersion: v1
data:
  greeting: hello
kind: ConfigMap
metadata:
  name: extra

---
# Source: roadstead/templates/backup.yaml
# Survives `helm uninstall`, which may be when the backups are needed.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: fleet-roadstead-backup
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: backup
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 1Gi

---
# Source: roadstead/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/version: 1.0.0
    helm.sh/chart: roadstead-1.0.0
    team: platform
  name: fleet-roadstead
spec:
  loadBalancerClass: example.com/inner
  ports:
  - appProtocol: tls
    name: grpc
    port: 7443
    targetPort: grpc
  selector:
    app.kubernetes.io/component: controller
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/name: roadstead
  type: ClusterIP

---
# Source: roadstead/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/version: 1.0.0
    helm.sh/chart: roadstead-1.0.0
    team: platform
  name: fleet-roadstead-peers
spec:
  clusterIP: None
  ipFamilyPolicy: PreferDualStack
  ports:
  - appProtocol: tls
    name: grpc
    port: 7443
    targetPort: grpc
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: controller
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/name: roadstead

---
# Source: roadstead/templates/controllers.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    example.com/owner: platform
  labels:
    app.kubernetes.io/component: controller
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/version: 1.0.0
    helm.sh/chart: roadstead-1.0.0
    team: platform
  name: fleet-roadstead
spec:
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 1
  revisionHistoryLimit: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: controller
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/name: roadstead
  serviceName: fleet-roadstead-peers
  template:
    metadata:
      labels:
        app.kubernetes.io/component: controller
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/name: roadstead
        team: platform
        zone: inner
    spec:
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions:
              - key: disk
                operator: In
                values:
                - nvme
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: controller
                  app.kubernetes.io/instance: fleet
                  app.kubernetes.io/name: roadstead
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - args:
        - --data-dir=/var/lib/roadstead/controller
        - --listen=0.0.0.0:7443
        - --advertise=$(POD_NAME).fleet-roadstead-peers.$(POD_NAMESPACE).svc:7443
        - --name=$(POD_NAME)
        - --health=0.0.0.0:7480
        - --keys=/etc/roadstead/keys/keys.json
        - --token=@/etc/roadstead/keys/token
        - fleet-roadstead:7443
        command:
        - /usr/bin/controller
        - join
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
          value: info
        - name: ROADSTEAD_CONFIG
          value: /etc/roadstead/ctl/config.json
        - name: OTEL_EXPORTER_OTLP_ENDPOINT
          value: http://collector:4317
        image: roadstead:1.0.0
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /livez
            port: health
          periodSeconds: 10
          timeoutSeconds: 5
        name: controller
        ports:
        - containerPort: 7443
          name: grpc
        - containerPort: 7480
          name: health
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: health
          periodSeconds: 3
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /var/lib/roadstead
          name: data
        - mountPath: /etc/roadstead/keys
          name: keys
          readOnly: true
        - mountPath: /etc/roadstead/ctl
          name: ctl
          readOnly: true
        - mountPath: /etc/extra
          name: extra
      enableServiceLinks: false
      initContainers:
      - args:
        - --if-empty
        - --data-dir=/var/lib/roadstead/controller
        - --passphrase-file=/etc/roadstead/passphrase/passphrase
        - /backup
        command:
        - /usr/bin/controller
        - restore
        image: roadstead:1.0.0
        imagePullPolicy: IfNotPresent
        name: restore
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 100m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /var/lib/roadstead
          name: data
        - mountPath: /backup
          name: backup
        - mountPath: /etc/roadstead/passphrase
          name: passphrase
          readOnly: true
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: controllers
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: controller
        maxSkew: 1
        topologyKey: example.com/rack
        whenUnsatisfiable: DoNotSchedule
      volumes:
      - name: keys
        secret:
          defaultMode: 288
          secretName: fleet-roadstead-keys
      - configMap:
          name: fleet-roadstead-ctl
        name: ctl
      - name: backup
        persistentVolumeClaim:
          claimName: fleet-roadstead-backup
      - name: passphrase
        secret:
          defaultMode: 288
          secretName: passphrase
      - configMap:
          name: extra
        name: extra
  updateStrategy:
    rollingUpdate:
      partition: 0
    type: RollingUpdate
  volumeClaimTemplates:
  - metadata:
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 8Gi

---
# Source: roadstead/templates/backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  labels:
    app.kubernetes.io/component: backup
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/version: 1.0.0
    helm.sh/chart: roadstead-1.0.0
    team: platform
  name: fleet-roadstead-backup
spec:
  concurrencyPolicy: Forbid
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      activeDeadlineSeconds: 1800
      backoffLimit: 3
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
            - --keep=14
            - /backup
            env:
            - name: ROADSTEAD_CONFIG
              value: /etc/roadstead/ctl/config.json
            - name: ROADSTEAD_CONTEXT
              value: release
            image: roadstead:1.0.0
            imagePullPolicy: IfNotPresent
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
            image: roadstead:1.0.0
            imagePullPolicy: IfNotPresent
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
              secretName: fleet-roadstead-keys
          - configMap:
              name: fleet-roadstead-ctl
            name: ctl
          - name: backup
            persistentVolumeClaim:
              claimName: fleet-roadstead-backup
          - name: passphrase
            secret:
              defaultMode: 288
              secretName: passphrase
  schedule: 17 3 * * *
  startingDeadlineSeconds: 36000
  successfulJobsHistoryLimit: 1
  timeZone: Europe/Berlin
---
# Source: roadstead/templates/keys.yaml
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  annotations:
    example.com/role: keys
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-weight: "-2"
  labels:
    app.kubernetes.io/component: keys
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/version: 1.0.0
    helm.sh/chart: roadstead-1.0.0
    team: platform
  name: fleet-roadstead-keys

---
# Source: roadstead/templates/keys.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fleet-roadstead-keys
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: keys
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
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
    resourceNames: [fleet-roadstead-keys]
    verbs: [get]

---
# Source: roadstead/templates/keys.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fleet-roadstead-keys
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: keys
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fleet-roadstead-keys
subjects:
  - kind: ServiceAccount
    name: fleet-roadstead-keys
    namespace: apps

---
# Source: roadstead/templates/tests/service.yaml
# `helm test`: checks that every controller votes and, if agents are enabled, creates and removes a service.
apiVersion: v1
kind: Pod
metadata:
  name: fleet-roadstead-test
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
      image: roadstead:1.0.0
      imagePullPolicy: IfNotPresent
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
      image: roadstead:1.0.0
      imagePullPolicy: IfNotPresent
      command:
        - /usr/bin/ctl
        - controller
        - wait
        - --voters=1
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
  containers:
    - name: info
      image: roadstead:1.0.0
      imagePullPolicy: IfNotPresent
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
        secretName: fleet-roadstead-keys
        defaultMode: 0440
    - name: ctl
      configMap:
        name: fleet-roadstead-ctl

---
# Source: roadstead/templates/keys.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: fleet-roadstead-keys
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: keys
    team: platform
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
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
      labels:
        app.kubernetes.io/name: roadstead
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/component: keys
        team: platform
    spec:
      restartPolicy: Never
      serviceAccountName: fleet-roadstead-keys
      automountServiceAccountToken: true
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: keys
          image: roadstead:1.0.0
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/controller, keys, make]
          args:
            - --founder=fleet-roadstead-0
            - --controllers=fleet-roadstead-keys
            - --agents=fleet-roadstead-join
          resources:
            requests:
              cpu: 10m
              memory: 32Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi

