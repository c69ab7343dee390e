# A ReadWriteMany volume on the file system "shared". See docs/how-to/kubernetes.md.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: kelp-shared
spec:
  # Kubernetes does not enforce this size. Use kelp fs set shared --quota 10G.
  capacity: { storage: 10Gi }
  accessModes: [ReadWriteMany]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: ""
  mountOptions: [nosuid, nodev]
  nfs:
    # Replace with the cluster IP of kelp-nfs-default. Most Nodes cannot resolve a Service's name.
    server: 192.0.2.1
    path: /shared
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: shared
spec:
  accessModes: [ReadWriteMany]
  storageClassName: ""
  volumeName: kelp-shared
  resources: { requests: { storage: 10Gi } }
