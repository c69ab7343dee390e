{{- if and .Values.networkPolicy.enabled (has .Values.mode (list "full" "external")) }}
{{- $release := omit (include "kelp.selector" (list $ "any") | fromYaml) "app.kubernetes.io/component" }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "kelp.metadata" (list $ "internal") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ toJson $release }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [monitor, controller, osd] }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: { matchLabels: {{ toJson $release }} }
        {{- range .Values.networkPolicy.extraPeers }}
        - {{ toJson . }}
        {{- end }}
    # Metrics and the dashboard.
    - ports: [{ port: 9100 }, { port: 9080 }]
{{- with .Values.networkPolicy.storageClients }}
{{- $servers := list "nbd" }}
{{- range $group, $_ := $.Values.nfs.groups }}{{ $servers = append $servers (print "nfs-" $group) }}{{ end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "kelp.metadata" (list $ "storage") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{ toJson $release }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: {{ toJson $servers }} }
  policyTypes: [Ingress]
  ingress:
    - from: {{ toJson . }}
    # Metrics, and NBD, which requires a client certificate.
    - ports: [{ port: 9100 }, { port: 10809 }]
{{- end }}
{{- end }}
