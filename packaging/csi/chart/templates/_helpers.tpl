{{- define "ashlar.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "ashlar.controllerLabels" -}}
{{ include "ashlar.labels" . }}
app.kubernetes.io/component: controller
{{- end }}

{{- define "ashlar.nodeLabels" -}}
{{ include "ashlar.labels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "ashlar.image" -}}
{{ required "set image to the driver's image in your registry. `make dist-csi` builds the image" .Values.image | quote }}
{{- end }}

{{/* The result is empty if snapshots are off. */}}
{{- define "ashlar.snapshots" -}}
{{ if and .Values.snapshotClass (.Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1") }}true{{ end }}
{{- end }}

{{- define "ashlar.unprivileged" -}}
{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}
