{{- if include "kelp.csiKinds" . | fromJsonArray }}
{{- $self := list $ "csi-node" }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "kelp.selector" $self | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kelp.selector" $self | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      priorityClassName: system-node-critical
      # The driver runs the Node's own programs in the namespaces of its init process.
      hostPID: true
      # The driver reports the Node's addresses when it starts. On the pod network, that is after
      # the network plug-in has created its bridge and tunnels.
      hostNetwork: false
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      nodeSelector: {{ toJson .Values.csi.node.nodeSelector }}
      tolerations: {{ toJson .Values.csi.node.tolerations }}
      volumes:
        - name: registry
          hostPath: { path: {{ print .Values.csi.node.kubeletDir "/plugins_registry" | quote }}, type: Directory }
      containers:
        - name: driver
          args:
            - csi
            - node
            - --socket-dir=/registry
            - --domain={{ include "kelp.csiDomain" . }}
            - --node-name=$(NODE_NAME)
            - --enter-host
          {{- include "kelp.csiContainer" . | nindent 10 }}
          securityContext: { privileged: true, runAsUser: 0, runAsGroup: 0, readOnlyRootFilesystem: true }
          env:
            - name: NODE_NAME
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
          volumeMounts:
            - { name: registry, mountPath: /registry }
{{- end }}
