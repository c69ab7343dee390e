{{/* The drivers to install, as a JSON list. It is empty if CSI is off. */}}
{{- define "kelp.csiKinds" -}}
{{- $kinds := list }}
{{- range $kind, $servers := dict "block" .Values.nbd "shared" .Values.nfs }}
{{- if or (eq $.Values.mode "csi") (and $.Values.csi.enabled $servers.enabled) }}
{{- $kinds = append $kinds $kind }}
{{- end }}
{{- end }}
{{- toJson $kinds }}
{{- end }}

{{- define "kelp.csiDomain" -}}
csi.{{ include "kelp.name" . }}
{{- end }}

{{/* Not empty if the snapshot CRDs are installed. */}}
{{- define "kelp.hasSnapshots" -}}
{{ if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}true{{ end }}
{{- end }}

{{/* The fields that the drivers' own containers share. */}}
{{- define "kelp.csiContainer" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{ toJson .Values.csi.resources }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}
