apiVersion: v2
name: kelp
description: Ceph-style object, block and file storage, or only its ZooKeeper-compatible monitors
type: application
version: 0.1.0
appVersion: 0.1.0
# The pod-index label and the sleep hook are enabled by default since 1.30.
kubeVersion: ">=1.30.0-0"
