{{- if eq .Values.mode "external" }}
{{- if eq (empty .Values.zookeeper.caSecret) (not .Values.zookeeper.plaintext) }}
{{- fail "mode: external needs exactly one of zookeeper.caSecret and zookeeper.plaintext" }}
{{- end }}
{{- else if .Values.zookeeper.connect }}
{{- fail "zookeeper.connect needs mode: external" }}
{{- end }}
{{- if and (eq .Values.failureDomain "zone") (not .Values.zoneLabel) }}
{{- fail "failureDomain: zone needs zoneLabel" }}
{{- end }}
{{- if and (.Values.apply).file (or (has .Values.mode (list "monitors" "csi")) (not .Values.gateway.replicas)) }}
{{- fail "apply.file needs a gateway; use mode: full or mode: external, with gateway.replicas" }}
{{- end }}
{{- with .Values.erasure }}
{{- $size := add (splitList "+" . | first) (splitList "+" . | last) }}
{{- if lt (include "kelp.osdCount" $ | int64) $size }}
{{- fail (printf "erasure: %s needs at least %d OSDs; raise osd.replicas or list more disks" . $size) }}
{{- end }}
{{- end }}
{{- $name := include "kelp.name" . }}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-config") }}
{{- if and $installed (ne $installed.data.mode .Values.mode) }}
{{- fail (printf "cannot change mode from %s to %s; install a new release" $installed.data.mode .Values.mode) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kelp.metadata" (list $ "config") | nindent 2 }}
data:
  mode: {{ .Values.mode }}
  {{- if ne .Values.mode "csi" }}
  coordinator: {{ include "kelp.coordinator" . | quote }}
  {{- end }}
  {{- with (.Values.apply).file }}
  kelp.yaml: {{ toYaml . | quote }}
  {{- end }}
  {{- if has .Values.mode (list "full" "monitors") }}
  zoo.cfg: |
    {{- include "kelp.monitorSettings" . | trim | nindent 4 }}
    {{- range until (int .Values.monitor.replicas) }}
    server.{{ . }}={{ include "kelp.monitorHost" (list $ .) }}:2888:3888;2181
    {{- end }}
  {{- end }}
{{- if not (or .Values.existingSecret (eq .Values.mode "csi")) }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (include "kelp.keySecret" .) }}
{{- if and $installed (not $secret) }}
{{- fail (printf "the Secret %s is missing; restore it, because the data needs its key" (include "kelp.keySecret" .)) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "kelp.metadata" (list $ "key") | nindent 2 }}
  annotations:
    # The volumes outlive the release, and are useless without the key.
    helm.sh/resource-policy: keep
# Makes the API server refuse a new key from a tool that renders the chart without `lookup`.
immutable: true
data:
  cluster.key: {{ dig "data" "cluster.key" (randBytes 32 | sha256sum | b64enc) $secret | quote }}
{{- end }}
