{{- if eq .Values.mode "external" }}
{{- $self := list $ "controller" }}
# A StatefulSet, because a controller's name must be unique and short.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  serviceName: {{ include "kelp.name" . }}-controller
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
      {{- include "kelp.controllerAccount" . | nindent 6 }}
      {{- include "kelp.pod" $self | nindent 6 }}
        {{- include "kelp.serviceAccountVolume" . | nindent 8 }}
      containers:
        - name: controller
          args:
            - controller
            - --name=$(POD_INDEX)
            - --listen=$(POD_IP):6789
            - --http=0.0.0.0:9100
            {{- if or .Values.dashboardUrl .Values.csi.enabled }}
            - --dashboard=0.0.0.0:9080
            {{- end }}
            {{- with .Values.dashboardUrl }}
            - {{ print "--dashboard-url=" . | quote }}
            {{- end }}
          ports:
            - { name: controller, containerPort: 6789 }
            - { name: metrics, containerPort: 9100 }
          {{- include "kelp.probes" "/readyz" | nindent 10 }}
          {{- include "kelp.container" (append $self "key") | nindent 10 }}
            - { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
---
{{ include "kelp.disruptionBudget" $self }}
{{- end }}
