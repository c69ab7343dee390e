# See docs/how-to/kubernetes.md.

# full:      monitors, OSDs and gateways
# monitors:  only monitors, as a replacement for a ZooKeeper ensemble
# external:  controllers, OSDs and gateways that use an existing ZooKeeper
# csi:       only the CSI drivers, for a Kelp cluster outside Kubernetes
# The mode of a release cannot be changed.
mode: full

image:
  # Required. Build deploy/Containerfile and push it to your registry.
  repository: ""
  # Default: the version of the packaged chart. Required in a clone.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# A Secret with 64 hexadecimal digits in its entry cluster.key. If empty, the chart generates one.
# Required with tools that render the chart without access to the cluster, such as Argo CD.
existingSecret: ""

clusterDomain: cluster.local

# The replicas of an object are placed in different failure domains: osd, host (Node) or zone.
# Applies only when the cluster is created.
failureDomain: host
# Erasure-codes objects and files with a profile K+M, such as "4+2", on K+M OSDs. If empty, the data
# is replicated. Applies only when the cluster is created.
erasure: ""
# The Node label that names a zone. If empty, zones are ignored and no ClusterRole is created.
zoneLabel: topology.kubernetes.io/zone

# Central settings, such as controller/pool-default-size: "2". They apply only when the cluster is
# created; afterwards use kelp config set.
initialSettings: {}

# Users, keys, buckets and the like. Gateways apply the file when they start, if it has changed.
apply:
  # The contents of a file for kelp apply.
  file: {}
  # The Secrets that the file refers to, as { file: secrets/NAME/ENTRY }.
  secrets: []
  # Allows new expiry, shorter history and the like. Turn it off again afterwards.
  allowLessProtection: false

# The URL at which browsers reach the dashboard Service. If empty, the dashboard is off, unless
# csi.enabled needs its port.
dashboardUrl: ""

# Addresses and CIDR ranges of the proxies in front of the gateways and the dashboard. Every pod in
# these ranges can claim any client address. If set, overrides the setting trusted-proxies.
trustedProxies: []

# Lets only this release's pods reach the monitors, controllers and OSDs, except for metrics and the
# dashboard. Not used with mode: monitors.
networkPolicy:
  enabled: true
  # Further NetworkPolicy peers, such as { podSelector: { matchLabels: { app: patroni } } }.
  extraPeers: []
  # The peers that may reach NFS and iSCSI, such as { ipBlock: { cidr: 10.0.0.0/24 } }. Include the
  # addresses from which Nodes reach pods. If empty, every pod can connect.
  storageClients: []

# Only for mode: external.
zookeeper:
  # host:port,host:port/chroot. The chroot znode must exist.
  connect: ""
  # A Secret whose entry ca.crt is the CA of the servers' certificates.
  caSecret: ""
  # Connect without TLS. Anyone who can capture the traffic learns the passwords of Kelp's znodes.
  plaintext: false

monitor:
  replicas: 3
  # Confirms a change of replicas, which also needs kelp monitor add or rm.
  resize: false
  # Like osd.storage. Each disk needs the directory kelp-monitor.
  storage: { size: 2Gi, className: "", disks: [] }
  # Additional zoo.cfg settings, such as 4lw.commands.whitelist: "ruok,mntr".
  config: {}
  # A Secret to mount at /etc/kelp/extra, for a JAAS file or certificates.
  extraSecret: ""
  # required: at most one pod per Node. preferred: spread the pods if possible.
  antiAffinity: required
  # Off-site backups run in one of these pods, and need up to 400Mi more.
  resources: { requests: { cpu: 100m, memory: 256Mi } }
  nodeSelector: {}
  tolerations: []

osd:
  replicas: 3
  storage:
    size: 20Gi
    # Default: the cluster's default StorageClass. csi.enabled requires a name, or disks.
    className: ""
    # Instead of a class, mounted disks such as { node: server1, path: /mnt/disk1 }. Create the
    # directory kelp-osd on each. Each disk gets one OSD, regardless of replicas, size and
    # antiAffinity. Add new disks at the end.
    disks: []
  # A size gives each OSD a second volume for its journal and metadata. Set it before installing.
  metadataStorage: { size: "", className: "" }
  extraArgs: []
  antiAffinity: required
  resources: { requests: { cpu: 250m, memory: 512Mi } }
  nodeSelector: {}
  tolerations: []

gateway:
  replicas: 2
  service: { type: ClusterIP, port: 9000 }
  extraArgs: []
  extraSecret: ""
  antiAffinity: preferred
  # A pod runs a process for each 512Mi that it requests, if its Node has the cores.
  resources: { requests: { cpu: 250m, memory: 1Gi } }
  nodeSelector: {}
  tolerations: []

# Block servers. NBD requires TLS and a client certificate. iSCSI requires CHAP, and is not encrypted.
nbd:
  enabled: false
  replicas: 2
  service: { type: ClusterIP, port: 10809 }
  # Names and addresses for the servers' certificate, in addition to those of the Service.
  hosts: []
  extraArgs: []
  antiAffinity: preferred
  resources: { requests: { cpu: 250m, memory: 320Mi } }
  nodeSelector: {}
  tolerations: []

# NFS servers for file systems. NFS has no encryption, and identifies clients only by address.
nfs:
  enabled: false
  # Servers per group. One is active, and the others are standbys.
  replicas: 2
  # The Service of each server group. Clients mount the clusterIP, which Kubernetes chooses if it is
  # empty. If your deployment tool skips EndpointSlices, apply the chart's slice yourself.
  groups:
    default: { type: ClusterIP, clusterIP: "" }
  extraArgs: []
  antiAffinity: preferred
  resources: { requests: { cpu: 250m, memory: 400Mi } }
  nodeSelector: {}
  tolerations: []

# Only for mode: external.
controller:
  replicas: 2
  antiAffinity: preferred
  # Off-site backups run in one of these pods, and need up to 400Mi more.
  resources: { requests: { cpu: 100m, memory: 256Mi } }
  nodeSelector: {}
  tolerations: []

# CSI drivers and storage classes. See docs/how-to/kubernetes.md.
csi:
  # Block volumes also need nbd.enabled, and shared volumes nfs.enabled. mode: csi installs both.
  enabled: false
  # A Secret with ACCESS_KEY:SECRET_KEY in its entry api-key. If empty, the chart generates one.
  # Required with existingSecret or mode: csi.
  existingSecret: ""
  # Only for mode: csi. The URLs of the admin API, and a Secret whose entry ca.crt is their CA.
  urls: []
  caSecret: ""
  sidecars:
    # Required. The registry and path under which csi-provisioner and the other images are found.
    registry: ""
    tags: { provisioner: v6.3.0, attacher: v4.12.0, resizer: v2.2.1, snapshotter: v8.6.0 }
    resources: { requests: { cpu: 5m, memory: 32Mi } }
  # The storage classes kelp-block and kelp-shared. Both take the parameter pool. kelp-block also
  # takes csi.storage.k8s.io/fstype (ext4 or xfs). kelp-shared also takes group, a group of NFS
  # servers, and clients, the comma-separated addresses and ranges that always have access.
  block: { isDefault: false, reclaimPolicy: Delete, parameters: {}, mountOptions: [] }
  shared: { isDefault: false, reclaimPolicy: Delete, parameters: {}, mountOptions: [] }
  # The privileged pods that mount volumes.
  node:
    kubeletDir: /var/lib/kubelet
    nodeSelector: { kubernetes.io/os: linux }
    tolerations: [{ operator: Exists }]
  # The controller's pods. With two, one is left to detach the volumes of a failed Node.
  replicas: 2
  antiAffinity: preferred
  resources: { requests: { cpu: 20m, memory: 96Mi } }
  nodeSelector: {}
  tolerations: []
