{{- $kinds := include "kelp.csiKinds" . | fromJsonArray }}
{{- if $kinds }}
{{- $self := list $ "csi-controller" }}
{{- $name := include "kelp.name" . }}
{{- $csi := .Values.csi }}
{{- $isRemote := eq .Values.mode "csi" }}
{{- $secret := $csi.existingSecret | default (print $name "-csi") }}
{{- $registry := required "set csi.sidecars.registry to the registry and path of the Kubernetes CSI sidecar images" $csi.sidecars.registry }}
{{- if and $isRemote (not (and $csi.urls $csi.existingSecret)) }}
{{- fail "mode: csi needs csi.urls and csi.existingSecret" }}
{{- else if and (not $isRemote) (or $csi.urls $csi.caSecret) }}
{{- fail "csi.urls and csi.caSecret need mode: csi" }}
{{- else if and .Values.existingSecret (not $csi.existingSecret) }}
{{- fail "with existingSecret, the chart generates no keys; also set csi.existingSecret" }}
{{- end }}
{{- $restricted := "{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  replicas: {{ $csi.replicas }}
  strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } }
  selector:
    matchLabels:
      {{- include "kelp.selector" $self | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kelp.selector" $self | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}-csi-controller
      priorityClassName: system-cluster-critical
      {{- include "kelp.pod" $self | nindent 6 }}
        {{- include "kelp.serviceAccountVolume" $ | nindent 8 }}
        - name: sockets
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: api-key
          secret: { secretName: {{ quote $secret }}, defaultMode: 288 } # 0440
        - name: ca
          {{- if $csi.caSecret }}
          secret: { secretName: {{ quote $csi.caSecret }}, items: [{ key: ca.crt, path: ca.crt }] }
          {{- else }}
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
          {{- end }}
      {{- if not $isRemote }}
      initContainers:
        # Only this container has the cluster key. It waits until the cluster has been created.
        - name: credential
          command:
            - sh
            - -ec
            - |
              key=/etc/kelp/api-key/api-key
              id=$(cut -d: -f1 $key)
              until cut -d: -f2- $key | kelp user provisioner kubernetes --access-key "$id" --secret-key -; do sleep 5; done
              kelp auth ca > /etc/kelp/ca/ca.crt
          {{- include "kelp.container" (list $ "csi" "key") | nindent 10 }}
            - { name: api-key, mountPath: /etc/kelp/api-key, readOnly: true }
            - { name: ca, mountPath: /etc/kelp/ca }
      {{- end }}
      containers:
        - name: driver
          args:
            - csi
            - controller
            - --socket-dir=/csi
            - --domain={{ include "kelp.csiDomain" . }}
            - --api-key-file=/etc/kelp/api-key/api-key
            {{- if $isRemote }}
            - {{ print "--url=" (join "," $csi.urls) | quote }}
            {{- else }}
            - --url=https://{{ include "kelp.adminHost" . }}:9080
            {{- end }}
            {{- if or $csi.caSecret (not $isRemote) }}
            - --ca-file=/etc/kelp/ca/ca.crt
            {{- end }}
          {{- include "kelp.csiContainer" . | nindent 10 }}
          securityContext: {{ $restricted }}
          volumeMounts:
            - { name: sockets, mountPath: /csi }
            - { name: api-key, mountPath: /etc/kelp/api-key, readOnly: true }
            - { name: ca, mountPath: /etc/kelp/ca, readOnly: true }
        {{- range $kind := $kinds }}
        {{- range $sidecar, $tag := $csi.sidecars.tags }}
        {{- if or (ne $sidecar "snapshotter") (include "kelp.hasSnapshots" $) }}
        - name: {{ $kind }}-{{ $sidecar }}
          image: "{{ $registry }}/csi-{{ $sidecar }}:{{ $tag }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args:
            - --csi-address=/csi/{{ $kind }}.{{ include "kelp.csiDomain" $ }}.sock
            - --timeout=2m
            - --retry-interval-max=30s
            - --leader-election
            - --leader-election-namespace={{ $.Release.Namespace }}
            {{- if eq $sidecar "resizer" }}
            # Volumes grow while in use, so the resizer need not watch pods.
            - --handle-volume-inuse-error=false
            {{- end }}
          securityContext: {{ $restricted }}
          resources: {{ toJson $csi.sidecars.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          volumeMounts:
            - { name: sockets, mountPath: /csi }
            - { name: service-account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true }
        {{- end }}
        {{- end }}
        {{- end }}
{{- if not $csi.existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "kelp.metadata" (list $ "csi") | nindent 2 }}
immutable: true
data:
  {{- $generated := printf "%s:%s" (randAlpha 20 | upper) (randAlphaNum 40) | b64enc }}
  api-key: {{ lookup "v1" "Secret" .Release.Namespace $secret | dig "data" "api-key" $generated | quote }}
{{- end }}
{{- end }}
