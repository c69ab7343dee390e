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
{{- end }}
