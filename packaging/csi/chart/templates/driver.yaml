apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ .Values.driverName }}
  labels: {{- include "ashlar.labels" . | nindent 4 }}
spec:
  # Detaching fences the previous node.
  attachRequired: true
  # The kubelet must not walk a shared volume to change the group of every file.
  fsGroupPolicy: ReadWriteOnceWithFSType
