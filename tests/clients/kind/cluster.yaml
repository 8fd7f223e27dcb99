# Without the parts whose images cannot be made here.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
networking: {disableDefaultCNI: true, kubeProxyMode: none}
nodes:
  - role: control-plane
    extraMounts: [{hostPath: TOOLS, containerPath: /tools, readOnly: true}]
kubeadmConfigPatches:
  - |
    kind: ClusterConfiguration
    imageRepository: kind.test
    etcd: {external: {endpoints: ["http://127.0.0.1:2379"]}}
    apiServer: &tools
      extraVolumes: [{name: tools, hostPath: /tools, mountPath: /tools, readOnly: true}]
    controllerManager: *tools
    scheduler: *tools
  - |
    kind: KubeletConfiguration
    cgroupDriver: cgroupfs
    cgroupRoot: /
    oomScoreAdj: 0
