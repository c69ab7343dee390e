{{- if has .Values.mode (list "full" "monitors") }}
{{- $self := list $ "monitor" }}
{{- $name := include "kelp.name" . }}
{{- $hasController := eq .Values.mode "full" }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (print $name "-monitor") }}
{{- if and $installed (ne (int $installed.spec.replicas) (int .Values.monitor.replicas)) (not .Values.monitor.resize) }}
{{- fail "changing monitor.replicas does not change the members; follow docs/how-to/kubernetes.md, which sets monitor.resize" }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  serviceName: {{ $name }}-monitor
  replicas: {{ .Values.monitor.replicas }}
  # No monitor is ready until a quorum runs. Updates still replace one pod at a time.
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
        checksum/settings: {{ include "kelp.monitorSettings" . | sha256sum | quote }}
    spec:
      {{- if $hasController }}
      {{- include "kelp.controllerAccount" . | nindent 6 }}
      {{- end }}
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: config
          configMap: { name: {{ $name }}-config }
        {{- if $hasController }}
        {{- include "kelp.serviceAccountVolume" . | nindent 8 }}
        {{- end }}
      containers:
        - name: monitor
          args: [monitor, --config=/etc/kelp/config/zoo.cfg, --id=$(POD_INDEX)]
          ports:
            - { name: client, containerPort: 2181 }
            - { name: peer, containerPort: 2888 }
            - { name: metrics, containerPort: 9100 }
            {{- if $hasController }}
            - { name: controller, containerPort: 6789 }
            {{- end }}
          {{- include "kelp.probes" "/readyz" | nindent 10 }}
          {{- include "kelp.container" (append $self "key") | nindent 10 }}
            - { name: config, mountPath: /etc/kelp/config, readOnly: true }
            - { name: data, mountPath: /var/lib/kelp }
            {{- if $hasController }}
            - { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
            {{- end }}
  volumeClaimTemplates:
    {{- include "kelp.volumeClaim" .Values.monitor.storage | nindent 4 }}
---
# Gives each monitor its DNS name, which its peers need before it can be ready.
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
    - { name: client, port: 2181 }
    - { name: peer, port: 2888 }
---
# For ZooKeeper clients: one address that leads to a monitor in the quorum.
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" (list $ "zookeeper") | nindent 2 }}
spec:
  selector:
    {{- include "kelp.selector" $self | nindent 4 }}
  ports:
    - { name: client, port: 2181 }
{{- if not $hasController }}
---
{{ include "kelp.disruptionBudget" $self }}
{{- end }}
{{- end }}
