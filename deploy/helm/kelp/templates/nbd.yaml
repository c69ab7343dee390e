{{- if .Values.nbd.enabled }}
{{- if has .Values.mode (list "monitors" "csi") }}
{{- fail "nbd.enabled needs OSDs; use mode: full or mode: external" }}
{{- end }}
{{- $self := list $ "nbd" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ .Values.nbd.replicas }}
  {{- if eq .Values.nbd.antiAffinity "required" }}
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
        {{- include "kelp.scrapeAnnotations" . | nindent 8 }}
    spec:
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: credential
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
      initContainers:
        {{- include "kelp.initContainers" $self | nindent 8 }}
      containers:
        - name: nbd
          args:
            - nbd
            - run
            - --listen=0.0.0.0:10809
            - --http=0.0.0.0:9100
            - --tls
            - --public-host={{ include "kelp.name" $ }}-nbd.{{ .Release.Namespace }}
            {{- range .Values.nbd.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: nbd, containerPort: 10809 }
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
---
{{ include "kelp.disruptionBudget" $self }}
{{- end }}
