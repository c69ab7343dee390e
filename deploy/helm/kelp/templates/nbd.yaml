{{- if .Values.nbd.enabled }}
{{- if has .Values.mode (list "monitors" "csi") }}
{{- fail "nbd.enabled needs OSDs; use mode: full or mode: external" }}
{{- end }}
{{- $self := list $ "nbd" }}
{{- $name := print (include "kelp.name" .) "-nbd" }}
# A StatefulSet, because iSCSI initiators need a stable address for each server.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ .Values.nbd.replicas }}
  serviceName: {{ $name }}
  # Initiators must log in to an updated server again before the next one stops.
  minReadySeconds: 30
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
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: credential
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
      initContainers:
        {{- include "kelp.initContainers" $self | nindent 8 }}
      containers:
        - name: nbd
          # Advertises the cluster IP of this pod's Service, since Nodes cannot resolve its name.
          command:
            - sh
            - -c
            - |
              service=$HOSTNAME.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
              entry=$(getent hosts "$service.") || { echo "cannot resolve $service" >&2; exit 1; }
              exec kelp "$@" --iscsi-portal="${entry%% *}:3260"
            - kelp
          args:
            - nbd
            - run
            - --listen=0.0.0.0:10809
            - --iscsi=0.0.0.0:3260
            - --http=0.0.0.0:9100
            - --tls
            - --public-host={{ $name }}.{{ .Release.Namespace }}
            {{- range .Values.nbd.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: nbd, containerPort: 10809 }
            - { name: iscsi, containerPort: 3260 }
            - { name: metrics, containerPort: 9100 }
          # Keeps serving until the Service has stopped sending new connections.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          {{- include "kelp.probes" "/readyz" | nindent 10 }}
          {{- include "kelp.container" (append $self "credential") | nindent 10 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  type: {{ .Values.nbd.service.type }}
  # If a client's connections reached different servers, they would compete for the volume's lock.
  sessionAffinity: ClientIP
  selector:
    {{- include "kelp.selector" $self | nindent 4 }}
  ports:
    - { name: nbd, port: {{ .Values.nbd.service.port }}, targetPort: nbd }
{{- range until (int .Values.nbd.replicas) }}
---
# The iSCSI portal of one server.
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" (list $ (print "nbd-" .)) | nindent 2 }}
spec:
  # Initiators check their paths themselves.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ . }}
  ports:
    - { name: iscsi, port: 3260 }
{{- end }}
---
{{ include "kelp.disruptionBudget" $self }}
{{- end }}
