{{/* A template that describes one component takes (list $ "COMPONENT"). The others take $. */}}

{{/* Short enough for the suffixes of StatefulSet pods and their revision labels. */}}
{{- define "kelp.name" -}}
{{ contains "kelp" .Release.Name | ternary .Release.Name (print .Release.Name "-kelp") | trunc 40 | trimSuffix "-" }}
{{- end }}

{{- define "kelp.keySecret" -}}
{{ .Values.existingSecret | default (print (include "kelp.name" .) "-key") }}
{{- end }}

{{/* Takes (list $ ORDINAL). */}}
{{- define "kelp.monitorHost" -}}
{{- $ := first . }}
{{- $name := include "kelp.name" $ -}}
{{ $name }}-monitor-{{ last . }}.{{ $name }}-monitor.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}

{{- define "kelp.adminHost" -}}
{{ include "kelp.name" . }}-dashboard.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "kelp.coordinator" -}}
{{- if eq .Values.mode "external" }}
{{- required "mode: external needs zookeeper.connect" .Values.zookeeper.connect }}
{{- else }}
{{- range until (int .Values.monitor.replicas) }}{{ if . }},{{ end }}{{ include "kelp.monitorHost" (list $ .) }}:2181{{ end }}
{{- end }}
{{- end }}

{{/* The zoo.cfg without its server lines. */}}
{{- define "kelp.monitorSettings" -}}
{{- $settings := dict "tickTime" "2000" "dataDir" "/var/lib/kelp" "quorumListenOnAllIPs" "true" "kelp.clusterKeyFile" "/etc/kelp/key/cluster.key" "kelp.httpPort" "9100" }}
{{- if eq .Values.mode "full" }}
{{- $_ := set $settings "kelp.controllerPort" "6789" }}
{{- $_ := set $settings "kelp.requireCredential" "true" }}
{{- if or .Values.dashboardUrl .Values.csi.enabled }}
{{- $_ := set $settings "kelp.dashboardPort" "9080" }}
{{- end }}
{{- with .Values.dashboardUrl }}
{{- $_ := set $settings "kelp.dashboardUrl" . }}
{{- end }}
{{- end }}
{{- range $key, $value := merge (dict) .Values.monitor.config $settings }}
{{ $key }}={{ $value }}
{{- end }}
{{- end }}

{{- define "kelp.selector" -}}
app.kubernetes.io/name: kelp
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "kelp.metadata" -}}
{{- $ := first . -}}
name: {{ include "kelp.name" $ }}-{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "kelp.selector" . | nindent 2 }}
{{- end }}

{{- define "kelp.disruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kelp.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kelp.selector" . | nindent 6 }}
{{- end }}

{{- define "kelp.osdCount" -}}
{{ len .Values.osd.storage.disks | default .Values.osd.replicas }}
{{- end }}

{{- define "kelp.volumeClaim" -}}
- metadata:
    name: {{ .name | default "data" }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- if or .className .disks }}
    storageClassName: {{ .className | quote }}
    {{- end }}
    {{- if .disks }}
    # Keeps the claim from taking another application's volume while its own is missing.
    selector: { matchLabels: { app.kubernetes.io/name: kelp } }
    {{- end }}
    resources:
      requests:
        storage: {{ .size | quote }}
{{- end }}

{{/*
The API server would fill in the alias serviceAccount itself. It would then outlast a rollback to a
chart without this account, and no pod could start.
*/}}
{{- define "kelp.controllerAccount" -}}
serviceAccountName: {{ include "kelp.name" . }}-controller
serviceAccount: {{ include "kelp.name" . }}-controller
{{- end }}

{{- define "kelp.serviceAccountVolume" -}}
- name: service-account
  projected:
    sources:
      - serviceAccountToken: { path: token, expirationSeconds: 600 }
      - configMap: { name: kube-root-ca.crt }
{{- end }}

{{- define "kelp.scrapeAnnotations" -}}
prometheus.io/scrape: "true"
prometheus.io/port: "9100"
prometheus.io/path: /metrics
{{- end }}

{{/*
The fields that all pods share. The component nfs-GROUP uses the values of nfs. Ends with `volumes`,
to which the caller can append.
*/}}
{{- define "kelp.pod" -}}
{{- $ := first . }}
{{- $values := get $.Values (last . | splitList "-" | first) -}}
automountServiceAccountToken: false
# Service links would define KELP_ variables, which OSDs read as settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # Otherwise every start would make all files group-writable.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with $.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- /* A pod with a listed disk can run on only one Node. */}}
{{- if not ($values.storage).disks }}
{{- $pods := dict "matchLabels" (include "kelp.selector" . | fromYaml) }}
{{- $perNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods }}
affinity:
  podAntiAffinity:
    {{- if eq $values.antiAffinity "required" }}
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $perNode }}]
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - { weight: 100, podAffinityTerm: {{ toJson $perNode }} }
    {{- end }}
{{- with $.Values.zoneLabel }}
topologySpreadConstraints:
  - topologyKey: {{ . | quote }}
    maxSkew: 1
    # DoNotSchedule also excludes Nodes without the label.
    whenUnsatisfiable: {{ eq $.Values.failureDomain "zone" | ternary "DoNotSchedule" "ScheduleAnyway" }}
    labelSelector: {{ toJson $pods }}
{{- end }}
{{- end }}
volumes:
  {{- if ne $.Values.mode "csi" }}
  - name: key
    secret: { secretName: {{ include "kelp.keySecret" $ | quote }}, defaultMode: 288 } # 0440
  {{- end }}
  {{- with $.Values.zookeeper.caSecret }}
  - name: zookeeper
    secret:
      secretName: {{ . | quote }}
      items: [{ key: ca.crt, path: ca.crt }]
  {{- end }}
  {{- with $values.extraSecret }}
  - name: extra
    secret: { secretName: {{ . | quote }}, defaultMode: 288 }
  {{- end }}
{{- end }}

{{/*
The fields that all containers share. Takes (list $ "COMPONENT" "key|credential"); the last item
selects the container's identity. Ends with `volumeMounts`, to which the caller can append.
*/}}
{{- define "kelp.container" -}}
{{- $ := first . }}
{{- $values := get $.Values (index . 1) }}
{{- $hasKey := eq (last .) "key" -}}
image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
imagePullPolicy: {{ $.Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
resources: {{ toJson $values.resources }}
terminationMessagePolicy: FallbackToLogsOnError
env:
  # From the ConfigMap, so that a change of the monitors restarts no pod.
  - name: KELP_COORDINATOR
    valueFrom: { configMapKeyRef: { name: {{ include "kelp.name" $ }}-config, key: coordinator } }
  - name: KELP_KEY_FILE
    value: {{ $hasKey | ternary "/etc/kelp/key/cluster.key" "/etc/kelp/credential/credential.pem" }}
  {{- if eq $.Values.mode "external" }}
  - name: KELP_COORDINATOR_TLS
    value: {{ $.Values.zookeeper.plaintext | ternary "off" "/etc/kelp/zookeeper/ca.crt" | quote }}
  {{- end }}
  {{- if and $.Values.trustedProxies (has (index . 1) (list "gateway" "monitor" "controller")) }}
  - name: KELP_TRUSTED_PROXIES
    value: {{ join "," $.Values.trustedProxies | quote }}
  {{- end }}
  - name: POD_IP
    valueFrom: { fieldRef: { fieldPath: status.podIP } }
  - name: NODE_NAME
    valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
  {{- if eq (index . 1) "gateway" }}
  - name: KELP_GATEWAY_MEMORY
    valueFrom: { resourceFieldRef: { resource: requests.memory } }
  - name: KELP_CRUSH_HOST
    valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
  {{- end }}
  {{- if has (index . 1) (list "monitor" "controller") }}
  - name: KELP_DASHBOARD_HOST
    value: {{ include "kelp.adminHost" $ }}
  - name: KELP_NAMESPACE
    value: {{ $.Release.Namespace | quote }}
  - name: KELP_RELEASE
    value: {{ include "kelp.name" $ | quote }}
  - name: KELP_INSTANCE
    value: {{ $.Release.Name | quote }}
  - name: POD_INDEX
    valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
  {{- end }}
volumeMounts:
  - { name: {{ last . }}, mountPath: /etc/kelp/{{ last . }}, readOnly: {{ $hasKey }} }
  {{- if $.Values.zookeeper.caSecret }}
  - { name: zookeeper, mountPath: /etc/kelp/zookeeper, readOnly: true }
  {{- end }}
  {{- if $values.extraSecret }}
  - { name: extra, mountPath: /etc/kelp/extra, readOnly: true }
  {{- end }}
{{- end }}

{{/*
Init containers that create the cluster if necessary and fetch the component's credential. They are
the reason why the daemon's own container does not need the cluster key.
*/}}
{{- define "kelp.initContainers" -}}
{{- $ := first . }}
{{- $role := last . -}}
- name: init
  args:
    - cluster
    - init
    - --if-not-exists
    - --wait=10m
    - --set=global/default-history=7d
    {{- if ne $.Values.failureDomain "host" }}
    - --set=controller/pool-default-rule=replicated_{{ $.Values.failureDomain }}
    {{- end }}
    {{- if ge (include "kelp.osdCount" $ | int) 3 }}
    - --set=controller/expected-osds=3
    {{- end }}
    {{- with $.Values.erasure }}
    - --set=controller/gateway-data-erasure={{ . }}
    - --set=controller/fs-data-erasure={{ . }}
    {{- end }}
    {{- range $name, $value := $.Values.initialSettings }}
    - {{ printf "--set=%s=%s" $name $value | quote }}
    {{- end }}
  {{- include "kelp.container" (append . "key") | nindent 2 }}
{{- if and (ne $role "osd") (ne $.Values.failureDomain "host") }}
# The pools of this service are created with this rule.
- name: rule
  args: [crush, rule, create-replicated, replicated_{{ $.Values.failureDomain }}, default, {{ $.Values.failureDomain }}, --timeout=10m]
  {{- include "kelp.container" (append . "key") | nindent 2 }}
{{- end }}
{{- if and (eq $role "gateway") ($.Values.apply).file }}
# Must precede the credential, whose existence marks a cluster that has served.
- name: apply
  args:
    - apply
    - --at-start
    - --file=/etc/kelp/apply/kelp.yaml
    {{- if $.Values.apply.allowLessProtection }}
    - --allow-less-protection
    {{- end }}
  {{- include "kelp.container" (append . "key") | nindent 2 }}
    - { name: apply, mountPath: /etc/kelp/apply/kelp.yaml, subPath: kelp.yaml, readOnly: true }
    {{- range $index, $name := $.Values.apply.secrets }}
    - { name: apply-{{ $index }}, mountPath: {{ print "/etc/kelp/apply/secrets/" $name | quote }}, readOnly: true }
    {{- end }}
{{- end }}
- name: credential
  args:
    - auth
    - get-or-create
    - {{ has $role (list "nbd" "nfs") | ternary (print $role "-servers") (print $role "s") }}
    - --role={{ $role }}
    - --out=/etc/kelp/credential/credential.pem
    {{- if eq $role "nbd" }}
    {{- $service := printf "%s-nbd.%s" (include "kelp.name" $) $.Release.Namespace }}
    {{- range concat (list $service (printf "%s.svc.%s" $service $.Values.clusterDomain)) $.Values.nbd.hosts }}
    - {{ print "--host=" . | quote }}
    {{- end }}
    {{- end }}
  {{- include "kelp.container" (append . "key") | nindent 2 }}
    - { name: credential, mountPath: /etc/kelp/credential }
{{- end }}

{{/*
Takes the path of the readiness probe. A starting daemon may wait for a quorum indefinitely, and a
restart would not help, so the startup probe never gives up. /healthz checks only that the process
responds.
*/}}
{{- define "kelp.probes" -}}
startupProbe:
  httpGet: { port: metrics, path: /healthz }
  periodSeconds: 2
  failureThreshold: 2147483647
livenessProbe:
  httpGet: { port: metrics, path: /healthz }
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { port: metrics, path: {{ . }} }
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 2
{{- end }}
