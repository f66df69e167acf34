{{- $addresses := dict "block" .Values.portals "shared" .Values.nfsServers }}
{{- /* The kubelet applies fsGroup only to a volume that names its file system. */}}
{{- $defaults := dict "block" (dict "csi.storage.k8s.io/fstype" "ext4") "shared" dict }}
{{- range $name, $class := .Values.storageClasses }}
{{- if and $class (index $addresses $class.parameters.kind) }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote $name }}
  labels: {{- include "ashlar.labels" $ | nindent 4 }}
  {{- if $class.default }}
  annotations:
    storageclass.kubernetes.io/is-default-class: "true"
  {{- end }}
provisioner: {{ $.Values.driverName }}
allowVolumeExpansion: true
reclaimPolicy: {{ $class.reclaimPolicy | default "Delete" }}
parameters: {{- merge dict $class.parameters (index $defaults $class.parameters.kind) | toYaml | nindent 2 }}
{{- with $class.mountOptions }}
mountOptions: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}
{{- if include "ashlar.snapshots" . }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ quote .Values.snapshotClass }}
  labels: {{- include "ashlar.labels" . | nindent 4 }}
  annotations:
    # Each driver has its own default.
    snapshot.storage.kubernetes.io/is-default-class: "true"
driver: {{ .Values.driverName }}
deletionPolicy: Delete
{{- end }}
