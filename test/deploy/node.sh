#!/bin/bash
# node.sh NAME ADDRESS DIRECTORY: runs containerd, kube-proxy and a kubelet until one of them exits.
# Start it only in private mount, PID, UTS, network and cgroup namespaces, or in a guest.
set -eu
shopt -s nullglob
name=$1 address=$2
cd "$3"
hostname "$name"

# New mounts show only the cgroups of this namespace.
if grep --quiet :memory: /proc/self/cgroup; then
  mount -t tmpfs none /sys/fs/cgroup
  for controllers in $(cut -d: -f2 /proc/self/cgroup); do
    mount --mkdir -t cgroup -o "$controllers" none "/sys/fs/cgroup/${controllers#name=}"
  done
else
  mount -t cgroup2 none /sys/fs/cgroup
  # A cgroup with processes cannot delegate its controllers.
  mkdir /sys/fs/cgroup/init
  echo $$ >/sys/fs/cgroup/init/cgroup.procs
fi

# The kubelet demands these values, but they apply to the whole machine. It gets files instead.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  echo "${setting#*=}" >"/run/${setting##*/}"
  mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
done
mount --make-rshared /
# The CNI plug-in would enable this only for the first pod.
echo 1 >/proc/sys/net/ipv4/ip_forward

: >/var/log/containerd.log
containerd --config=containerd.toml &>>/var/log/containerd.log &
# The kubelet exits if containerd is still recovering its state.
until grep --quiet "Start streaming server" /var/log/containerd.log; do kill -0 $!; sleep 0.5; done
for image in ../*.tar; do ctr --namespace=k8s.io --connect-timeout=3m images import "$image"; done
kube-proxy --config=kube-proxy.json &>/var/log/kube-proxy.log &
kubelet --config=kubelet.json --kubeconfig=../kubeconfig --node-ip="$address" &>/var/log/kubelet.log &
wait -n || tail /var/log/{containerd,kube-proxy,kubelet}.log
