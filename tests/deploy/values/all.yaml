# Every value is another one than by default.
image:
  repository: registry.example/roadstead
  digest: sha256:2c26b46b68ffc68ff99b453c1d30413413422d706483bfa0f98a5e886266e7ae
  pullPolicy: Always
  pullSecrets: [registry]
fullnameOverride: fleet
labels:
  team: platform
controllers:
  replicas: 5
  options: [--network-pool, 10.96.0.0/12]
  log: debug
  storage:
    size: 20Gi
    className: fast
  resources:
    requests:
      cpu: 500m
      memory: 256Mi
  spread: preferred
  priorityClassName: system-cluster-critical
  nodeSelector:
    disk: nvme
  tolerations:
    - key: control-plane
      operator: Exists
  updatePartition: 4
  podAnnotations:
    example.com/note: "1"
service:
  type: LoadBalancer
  port: 443
  annotations:
    example.com/internal: "true"
keys:
  controllersSecret: fleet-root
  agentsSecret: fleet-nodes
backup:
  enabled: true
  schedule: "@hourly"
  keep: 48
  passphraseSecret: fleet-backup
  claim: backups
networkPolicy:
  clients:
    - ipBlock:
        cidr: 192.0.2.0/24
# Without the Prometheus Operator's objects, for which Kubernetes has no schemas.
metrics:
  enabled: true
  agentPort: 7556
  clients:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
agents:
  enabled: true
  options: [--label, disk=ssd]
  log: debug
  dataDir: /srv/roadstead
  runDir: /run/fleet
  port: 7555
  resources: {}
  priorityClassName: system-node-critical
  nodeSelector:
    role: worker
  tolerations: []
