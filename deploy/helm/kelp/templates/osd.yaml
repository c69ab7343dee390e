{{- if has .Values.mode (list "full" "external") }}
{{- $self := list $ "osd" }}
{{- $name := include "kelp.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  serviceName: {{ $name }}-osd
  replicas: {{ include "kelp.osdCount" . }}
  # An OSD is ready only once its peers run too. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "kelp.selector" $self | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kelp.selector" $self | nindent 8 }}
      annotations:
        {{- include "kelp.scrapeAnnotations" . | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}-osd
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: credential
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        {{- if .Values.zoneLabel }}
        {{- include "kelp.serviceAccountVolume" . | nindent 8 }}
        {{- end }}
      initContainers:
        {{- include "kelp.initContainers" $self | nindent 8 }}
        {{- with .Values.zoneLabel }}
        - name: zone
          args: [crush, add-host, $(NODE_NAME), {{ print "--zone-label=" . | quote }}, --timeout=10m]
          {{- include "kelp.container" (append $self "key") | nindent 10 }}
            - { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
        {{- end }}
      containers:
        - name: osd
          args:
            - osd
            - run
            - --dir=/var/lib/kelp/osd
            {{- if .Values.osd.metadataStorage.size }}
            - --metadata-dir=/var/lib/kelp-metadata
            {{- end }}
            - --host=$(NODE_NAME)
            # An OSD publishes its address at every boot, so it needs no DNS name.
            - --listen=$(POD_IP):6800
            - --heartbeat-listen=$(POD_IP):6801
            - --http=0.0.0.0:9100
            {{- range .Values.osd.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: data, containerPort: 6800 }
            - { name: heartbeat, containerPort: 6801 }
            - { name: metrics, containerPort: 9100 }
          {{- include "kelp.probes" "/readyz/recovered" | nindent 10 }}
          {{- include "kelp.container" (append $self "credential") | nindent 10 }}
            - { name: data, mountPath: /var/lib/kelp }
            {{- if .Values.osd.metadataStorage.size }}
            - { name: metadata, mountPath: /var/lib/kelp-metadata }
            {{- end }}
  volumeClaimTemplates:
    {{- include "kelp.volumeClaim" .Values.osd.storage | nindent 4 }}
    {{- if .Values.osd.metadataStorage.size }}
    {{- include "kelp.volumeClaim" (merge (dict "name" "metadata") .Values.osd.metadataStorage) | nindent 4 }}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "kelp.selector" $self | nindent 4 }}
  ports:
    - { name: metrics, port: 9100 }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
{{- if .Values.zoneLabel }}
{{- $role := printf "%s:%s-osd" .Release.Namespace $name }}
---
# The downward API does not expose the labels of a Node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role | quote }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role | quote }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role | quote }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-osd, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
{{- end }}
