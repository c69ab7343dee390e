{{- if .Values.nfs.enabled }}
{{- if has .Values.mode (list "monitors" "csi") }}
{{- fail "nfs.enabled needs OSDs; use mode: full or mode: external" }}
{{- end }}
{{- range $group, $service := .Values.nfs.groups }}
{{- $self := list $ (print "nfs-" $group) }}
{{- $name := printf "%s-nfs-%s" (include "kelp.name" $) $group }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ $.Values.nfs.replicas }}
  {{- if eq $.Values.nfs.antiAffinity "required" }}
  # There may be no free Node for an additional pod.
  strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }
  {{- end }}
  selector:
    matchLabels:
      {{- include "kelp.selector" $self | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kelp.selector" $self | nindent 8 }}
      annotations:
        {{- include "kelp.scrapeAnnotations" $ | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: credential
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        {{- include "kelp.serviceAccountVolume" $ | nindent 8 }}
      initContainers:
        {{- include "kelp.initContainers" (list $ "nfs") | nindent 8 }}
      containers:
        - name: nfs
          args:
            - nfs
            - run
            - --group={{ $group }}
            - --listen=$(POD_IP):2049
            - --http=0.0.0.0:9100
            - --public-host={{ $service.clusterIP | default (printf "%s.%s" $name $.Release.Namespace) }}
            - --endpoint-slice={{ $.Release.Namespace }}/{{ $name }}
            {{- range $.Values.nfs.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: nfs, containerPort: 2049 }
            - { name: metrics, containerPort: 9100 }
          {{- include "kelp.probes" "/healthz" | nindent 10 }}
          {{- include "kelp.container" (list $ "nfs" "credential") | nindent 10 }}
            - { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
---
# The Service has no selector: the active server writes its own address to the EndpointSlice. With a
# selector, standbys would have to be unready, which blocks rolling updates and evictions.
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- if has $service.type (list "NodePort" "LoadBalancer") }}
  # Otherwise outside clients would appear with a Node's address, and pass the client list.
  externalTrafficPolicy: Local
  {{- end }}
  {{- with $service.clusterIP }}
  clusterIP: {{ quote . }}
  {{- end }}
  ports:
    - { name: nfs, port: 2049 }
---
# `endpoints` is omitted, so that an upgrade keeps the server's entry.
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
    kubernetes.io/service-name: {{ $name }}
    endpointslice.kubernetes.io/managed-by: kelp
addressType: IPv4
ports:
  - { name: nfs, port: 2049, protocol: TCP }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
rules:
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], resourceNames: [{{ $name }}], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace | quote }} }
---
{{ include "kelp.disruptionBudget" $self }}
{{- end }}
{{- end }}
