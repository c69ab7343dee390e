{{- if has .Values.mode (list "full" "external") }}
{{- $self := list $ "gateway" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  {{- if eq .Values.gateway.antiAffinity "required" }}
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
        {{- with (.Values.apply).file }}
        checksum/apply: {{ toYaml . | sha256sum | quote }}
        {{- end }}
    spec:
      {{- include "kelp.pod" $self | nindent 6 }}
        - name: credential
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        {{- if (.Values.apply).file }}
        - name: apply
          configMap: { name: {{ include "kelp.name" . }}-config }
        {{- range $index, $name := .Values.apply.secrets }}
        # Optional, because a missing Secret must not keep an existing cluster's gateways down.
        - name: apply-{{ $index }}
          secret: { secretName: {{ quote $name }}, optional: true, defaultMode: 288 }
        {{- end }}
        {{- end }}
      initContainers:
        {{- include "kelp.initContainers" $self | nindent 8 }}
      containers:
        - name: gateway
          args:
            - gateway
            - run
            - --listen=0.0.0.0:9000
            - --http=0.0.0.0:9100
            {{- range .Values.gateway.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: metrics, containerPort: 9100 }
          # Keeps serving until the Service has stopped sending new connections.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          {{- include "kelp.probes" "/readyz" | nindent 10 }}
          {{- include "kelp.container" (append $self "credential") | nindent 10 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" (list $ "s3") | nindent 2 }}
spec:
  type: {{ .Values.gateway.service.type }}
  selector:
    {{- include "kelp.selector" $self | nindent 4 }}
  ports:
    - { name: s3, port: {{ .Values.gateway.service.port }}, targetPort: s3 }
---
{{ include "kelp.disruptionBudget" $self }}
{{- if or .Values.dashboardUrl .Values.csi.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kelp.metadata" (list $ "dashboard") | nindent 2 }}
spec:
  selector:
    {{- include "kelp.selector" (list $ (eq .Values.mode "full" | ternary "monitor" "controller")) | nindent 4 }}
  ports:
    - { name: http, port: 9080 }
{{- end }}
{{- end }}
