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
# Source: roadstead/templates/services.yaml
# For agents and clients. Any ready controller can serve any request. It survives `helm uninstall`: a new Service would
# have another address than the one that agents know.
apiVersion: v1
kind: Service
metadata:
  name: fleet-roadstead
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    helm.sh/resource-policy: keep
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
  ports:
    - name: grpc
      port: 7443
      targetPort: grpc
      # End-to-end mutual TLS: a proxy must not terminate it.
      appProtocol: tls

---
# Source: roadstead/templates/services.yaml
# Headless Service for the controllers, which must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: fleet-roadstead-peers
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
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
# Source: roadstead/templates/controllers.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fleet-roadstead
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: controller
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
spec:
  replicas: 1
  serviceName: fleet-roadstead-peers
  # Start all pods at once: after an outage, none is ready until there is a quorum.
  podManagementPolicy: Parallel
  # During an upgrade, give each pod time to catch up before the next one restarts.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: 0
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
    spec:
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
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: roadstead
              app.kubernetes.io/instance: fleet
              app.kubernetes.io/component: controller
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
          image: roadstead:1.0.0
          imagePullPolicy: IfNotPresent
          # The same command for every pod: a member resumes, the first pod creates the cluster, and the others join.
          command: [/usr/bin/controller, join]
          args:
            - --data-dir=/var/lib/roadstead/controller
            - --listen=0.0.0.0:7443
            - --advertise=$(POD_NAME).fleet-roadstead-peers.$(POD_NAMESPACE).svc:7443
            - --name=$(POD_NAME)
            - --health=0.0.0.0:7480
            - --keys=/etc/roadstead/keys/keys.json
            - --token=@/etc/roadstead/keys/token
            - fleet-roadstead:7443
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
              value: "info"
            # Makes `kubectl exec POD -- ctl ...` work without options.
            - name: ROADSTEAD_CONFIG
              value: /etc/roadstead/ctl/config.json
          ports:
            - name: grpc
              containerPort: 7443
            - name: health
              containerPort: 7480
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
              cpu: 100m
              memory: 128Mi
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
            secretName: fleet-roadstead-keys
            defaultMode: 0440
        - name: ctl
          configMap:
            name: fleet-roadstead-ctl
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
---
# Source: roadstead/templates/keys.yaml
# Creates the cluster's keys before the first controller starts. It is idempotent: existing keys are kept. The Secrets are not
# part of the release, so they survive `helm uninstall`, like the controllers' volumes.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fleet-roadstead-keys
  labels:
    app.kubernetes.io/name: roadstead
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: keys
    app.kubernetes.io/version: "1.0.0"
    app.kubernetes.io/managed-by: Helm
    helm.sh/chart: roadstead-1.0.0
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "-2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
automountServiceAccountToken: false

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

