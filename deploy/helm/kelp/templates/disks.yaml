{{- $name := include "kelp.name" . }}
{{- $claims := dict }}
{{- if has .Values.mode (list "full" "monitors") }}
{{- $_ := set $claims "monitor.storage" "data" }}
{{- end }}
{{- if has .Values.mode (list "full" "external") }}
{{- $_ := set $claims "osd.storage" "data" }}
{{- if .Values.osd.metadataStorage.size }}
{{- $_ := set $claims "osd.metadataStorage" "metadata" }}
{{- end }}
{{- end }}
{{- range $key, $claim := $claims }}
{{- $component := splitList "." $key | first }}
{{- $storage := index $.Values $component (splitList "." $key | last) }}
{{- if and $storage.disks $storage.className }}
{{- fail (printf "set only one of %s.disks and %s.className" $key $key) }}
{{- end }}
{{- /* The default class can become Kelp's own at any time, and would apply to the next claim. */}}
{{- if and $.Values.csi.enabled (not $storage.disks) (has $storage.className (list "" (print $name "-block") (print $name "-shared"))) }}
{{- fail (printf "with csi.enabled, %s must name storage that Kelp does not provide; see \"If Kelp runs in Kubernetes\" in docs/how-to/kubernetes.md" $key) }}
{{- end }}
{{- if and $storage.disks (eq $component "monitor") (ne (len $storage.disks) (int $.Values.monitor.replicas)) }}
{{- fail (printf "monitor.storage.disks needs %d entries, one for each monitor" (int $.Values.monitor.replicas)) }}
{{- end }}
{{- range $ordinal, $disk := $storage.disks }}
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ printf "%s.%s-%s-%d" $.Release.Namespace $name $component $ordinal }}
  labels:
    {{- include "kelp.selector" (list $ $component) | nindent 4 }}
  annotations:
    # The claims outlive the release too.
    helm.sh/resource-policy: keep
spec:
  # Only for binding. The daemon can use the whole file system.
  capacity: { storage: {{ $storage.size | quote }} }
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  claimRef: { namespace: {{ $.Release.Namespace | quote }}, name: {{ $claim }}-{{ $name }}-{{ $component }}-{{ $ordinal }} }
  # A bare mount point looks like a new disk. This subdirectory exists only while the disk is
  # mounted, and the kubelet does not start the pod without it.
  local: { path: {{ printf "%s/%s-%s" $disk.path $name $component | quote }} }
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [{{ quote $disk.node }}] }]
{{- end }}
{{- end }}
