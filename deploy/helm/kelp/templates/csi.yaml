{{- $name := include "kelp.name" . }}
{{- $kinds := include "kelp.csiKinds" . | fromJsonArray }}
{{- if and .Values.csi.enabled (not $kinds) }}
{{- fail "csi.enabled needs nbd.enabled for block volumes, nfs.enabled for shared volumes, or both" }}
{{- end }}
{{- $labels := include "kelp.selector" (list $ "csi") | fromYaml | toJson }}
{{- range $kind := $kinds }}
{{- $driver := printf "%s.%s" $kind (include "kelp.csiDomain" $) }}
{{- $class := get $.Values.csi $kind }}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ $driver }}
  labels: {{ $labels }}
spec:
  # Attaching grants a Node access, and detaching revokes it.
  attachRequired: true
  fsGroupPolicy: File
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ $name }}-{{ $kind }}
  labels: {{ $labels }}
  annotations:
    storageclass.kubernetes.io/is-default-class: {{ quote $class.isDefault }}
provisioner: {{ $driver }}
allowVolumeExpansion: true
reclaimPolicy: {{ $class.reclaimPolicy }}
{{- with $class.parameters }}
parameters: {{ toJson . }}
{{- end }}
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
{{- if include "kelp.hasSnapshots" $ }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ $name }}-{{ $kind }}
  labels: {{ $labels }}
  annotations:
    # Each driver has its own default.
    snapshot.storage.kubernetes.io/is-default-class: "true"
driver: {{ $driver }}
deletionPolicy: {{ $class.reclaimPolicy }}
{{- end }}
{{- end }}
