# All values of the chart. `values.schema.json` rejects unknown keys.

image:
  # Build it with `make image` and push it to a registry that the nodes can reach.
  repository: roadstead
  # Default: the chart's appVersion.
  tag: ""
  # sha256:...; takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of image pull Secrets.
  pullSecrets: []

# Replaces RELEASE-roadstead in the names of all objects.
fullnameOverride: ""

# Extra labels for every object and pod.
labels: {}

# Patches for fields that have no value here, by object kind: {StatefulSet: {spec: {template: {spec: {hostAliases: ...}}}}}.
# Maps are merged by key and lists of named items by name; anything else is replaced, and null removes a field. `Service/peers`
# is the controllers' headless Service.
patches: {}

# Extra manifests to install and uninstall with the release.
objects: []

controllers:
  # 1, 3 or 5. A new pod joins the cluster automatically. Scaling down does not remove a member: run `ctl controller rm`
  # afterwards.
  replicas: 3
  # Extra command-line options for `controller`, such as ["--default-addr-pool", "10.112.0.0/12"].
  options: []
  # Log level (RUST_LOG).
  log: info
  storage:
    size: 8Gi
    # Default: the default StorageClass. The disk's write latency limits how fast the cluster commits changes.
    className: ""
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 1Gi
  # `even`: controllers share a node only if there are fewer nodes than controllers. `required`: never; without a node of its
  # own, a pod stays Pending. `preferred`: also if the other nodes have no room.
  spread: even
  priorityClassName: ""
  nodeSelector: {}
  tolerations: []
  # The StatefulSet's update partition: pods with a lower ordinal keep their version. 2 upgrades only the third pod, as a canary.
  updatePartition: 0
  podAnnotations: {}

service:
  # How agents and clients outside Kubernetes reach the controllers: ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  port: 7443
  # A fixed port and fixed addresses, so that agents find the controllers after a restore on another Kubernetes cluster.
  # Default: Kubernetes chooses.
  nodePort: 0
  clusterIP: ""
  loadBalancerIP: ""
  annotations: {}

keys:
  # Two existing Secrets, from `controller keys make --print`. Default: a Job creates them on the first install.
  controllersSecret: ""
  agentsSecret: ""

backup:
  enabled: false
  schedule: "17 3 * * *"
  # Number of backups to keep; older ones are deleted.
  keep: 14
  # A Secret with the key `passphrase`, which encrypts the backups. They cannot be restored without it.
  passphraseSecret: ""
  # An existing PersistentVolumeClaim. Default: the chart creates one, which survives `helm uninstall`.
  claim: ""
  size: 1Gi
  className: ""
  # The backup to restore if the first controller's volume is empty: `newest`, or a file name.
  restore: ""

networkPolicy:
  enabled: true
  # Who may connect to the controllers besides this release's pods, as in a NetworkPolicy's `from`. Empty allows everyone.
  # Clients always need a certificate or a join token.
  clients: []

metrics:
  # Serve Prometheus metrics, without authentication: controllers on port 7481, agents on `agentPort` of their node.
  enabled: false
  agentPort: 7482
  # Who may scrape the controllers, as in a NetworkPolicy's `from`. Empty allows everyone.
  clients: []
  # Objects for the Prometheus Operator: one that scrapes all pods, and one with the alert rules.
  podMonitor: false
  prometheusRule: false
  # Extra labels for these two, by which your Prometheus selects them.
  labels: {}

agents:
  # Run an agent on every node, as a DaemonSet. Its containers stop whenever its pod does. On hosts outside Kubernetes use the
  # Debian packages, where containers keep running while the agent restarts.
  enabled: false
  # Extra command-line options for `agent`, such as ["--label", "disk=ssd"].
  options: []
  log: info
  # Host paths on the nodes.
  dataDir: /var/lib/roadstead/agent
  runDir: /run/roadstead
  port: 7444
  resources:
    requests:
      cpu: 100m
      memory: 64Mi
  priorityClassName: ""
  nodeSelector: {}
  tolerations:
    - operator: Exists
