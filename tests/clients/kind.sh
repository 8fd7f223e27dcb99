#!/bin/sh
# kind creates a Kubernetes cluster, a pod reaches a container beside its node, and deleting the cluster leaves nothing.
# The node's image is made here, and its large programs are mounted.
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=tests/clients/common.sh
. "$here/common.sh"
tools=$CACHE/kubernetes
export PATH="$PATH:$CACHE/kind/bin:$tools/bin" KUBECONFIG="$work/kubeconfig"
mkdir -p /lib/modules node/kind/manifests node/etc/cni/net.d node/etc/containerd small/bin

# with_libraries FOLDER PROGRAM...
with_libraries() {
    folder=$1 && shift
    { printf '%s\n' "$@"; ldd "$@" 2>/dev/null | grep -o '/lib[^ :]*\.so[^ :]*' | sed 's|^|/usr|'; } | sort -u | xargs cp -L --parents -t "$folder"
}

# One small image stands for `pause` and for those of the control plane.
with_libraries small /usr/bin/env /usr/lib/*-gnu/libresolv.so.2 /usr/lib/*-gnu/libpthread.so.0 /usr/lib/*-gnu/libdl.so.2
cp /bin/busybox small/bin && ln -s usr/lib usr/lib64 small
tar -C small -c . | quietly docker import --change 'ENV PATH=/tools/bin:/bin' --change 'CMD ["busybox", "sleep", "1d"]' - kind.test/pause:1
version=$(kubeadm version --output short)
for name in kube-apiserver kube-controller-manager kube-scheduler; do docker tag kind.test/pause:1 "kind.test/$name:${version%%[-+]*}"; done
docker images --format '{{.Repository}}:{{.Tag}}' | grep ^kind.test/ | xargs docker save --output node/kind/images.tar

with_libraries node /usr/sbin/runc /usr/sbin/iptables /usr/lib/*/xtables/*.so /usr/lib/cni/bridge /usr/lib/cni/host-local /usr/lib/cni/loopback
echo "${version%%[-+]*}" >node/kind/version
cp "$here/kind/entrypoint" node/kind
cp "$here/kind/containerd.toml" node/etc/containerd/config.toml
echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "none"}, "provisioner": "none"}' >node/kind/manifests/default-storage.yaml
echo '{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true, "ipMasq": true,
    "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}' >node/etc/cni/net.d/pods.conflist
quietly docker build --tag kind-node --file - node <<END
FROM $IMAGE
COPY . /
ENV PATH=/tools/bin:/tools/containerd/usr/bin:/usr/sbin:/usr/bin
ENTRYPOINT ["/kind/entrypoint"]
END

volumes=$(docker volume ls --quiet)
sed "s|TOOLS|$tools|" "$here/kind/cluster.yaml" >cluster.yaml
trap 'docker logs --tail 30 kind-control-plane; kind delete cluster' EXIT
quietly kind create cluster --image kind-node --config cluster.yaml --retain
quietly kubectl wait --for condition=Ready --timeout 300s node/kind-control-plane

docker tag kind.test/pause:1 kind.test/loaded:1
quietly kind load docker-image kind.test/loaded:1
quietly docker run --detach --name neighbour --hostname beside --network kind kind.test/pause:1 busybox httpd -f -h /etc
eventually kubectl run pod --image kind.test/loaded:1 --overrides '{"spec": {"dnsPolicy": "Default"}}' -- busybox sh -c 'echo started; exec busybox sleep 1d'
quietly kubectl wait --for condition=Ready --timeout 300s pod/pod
same "$(kubectl logs pod)" started "the log of a pod"
same "$(kubectl exec pod -- busybox wget -qO- http://neighbour/hostname)" beside "what a pod gets from a container"

trap - EXIT
quietly docker rm --force neighbour
quietly kind delete cluster
same "$(docker volume ls --quiet)" "$volumes" "the volumes after the cluster is deleted"
echo "ok kind"
