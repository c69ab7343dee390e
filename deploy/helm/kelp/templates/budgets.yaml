{{- if has .Values.mode (list "full" "external") }}
{{- $self := list $ "controller" }}
{{- $name := include "kelp.name" . }}
{{- range list "data" "quorum" }}
---
# The active controller writes `spec`. It is omitted here, so that an upgrade keeps it.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kelp.metadata" (list $ .) | nindent 2 }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
rules:
  - { apiGroups: [policy], resources: [poddisruptionbudgets], resourceNames: [{{ $name }}-data, {{ $name }}-quorum], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "kelp.metadata" $self | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-controller }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}-controller, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
