{{- if not (or .Values.portals .Values.nfsServers) }}
{{- fail "set portals, nfsServers or both to floating addresses from `ashlar address list`" }}
{{- end }}
{{- if and .Values.nfsServers (not .Values.nfsClients) .Release.IsInstall }}
{{- fail "set nfsClients to the networks of the Kubernetes nodes, such as 10.0.1.0/24" }}
{{- end }}
{{- /* The sidecars and their own arguments. Unused features are off, because they need more permissions. */}}
{{- $sidecars := dict "provisioner" list "attacher" list }}
{{- $_ := set $sidecars "resizer" (list "--handle-volume-inuse-error=false" "--feature-gates=VolumeAttributesClass=false") }}
{{- if include "ashlar.snapshots" . }}
{{- $_ := set $sidecars "snapshotter" (list "--feature-gates=CSIVolumeGroupSnapshot=false") }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-controller
  namespace: {{ .Release.Namespace }}
  labels: {{- include "ashlar.controllerLabels" . | nindent 4 }}
spec:
  replicas: {{ .Values.controller.replicas }}
  selector:
    matchLabels: {{- include "ashlar.controllerLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ashlar.controllerLabels" . | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}-controller
      priorityClassName: system-cluster-critical
      # A Service named ashlar would set ASHLAR_ variables.
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.controller.nodeSelector }}
      tolerations: {{ toJson .Values.controller.tolerations }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "ashlar.controllerLabels" . | nindent 20 }}
      securityContext:
        # Root owns the files of a Secret, and Ashlar refuses a key that a group can read. No container has capabilities.
        runAsUser: 0
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: driver
          image: {{ include "ashlar.image" . }}
          args:
            - csi
            - controller
            - --cluster=/etc/ashlar/client.toml
            - --endpoint=unix:///csi/csi.sock
            - --driver-name={{ .Values.driverName }}
            {{- range .Values.portals }}
            - {{ print "--portal=" . | quote }}
            {{- end }}
            {{- range .Values.nfsServers }}
            - {{ print "--nfs-server=" . | quote }}
            {{- end }}
            {{- range .Values.nfsClients }}
            - {{ print "--nfs-client=" . | quote }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {{ include "ashlar.unprivileged" . }}
          resources: {{ toJson .Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
            - {name: key, mountPath: /etc/ashlar, readOnly: true}
        {{- range $name, $args := $sidecars }}
        - name: {{ $name }}
          image: {{ index $.Values.sidecars $name | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --leader-election
            - --timeout=60s
            - --retry-interval-max=30s
            - --kube-api-qps=50
            - --kube-api-burst=100
            {{- range $args }}
            - {{ . }}
            {{- end }}
          securityContext: {{ include "ashlar.unprivileged" $ }}
          resources: {{ toJson $.Values.controller.resources }}
          volumeMounts:
            - {name: socket, mountPath: /csi}
        {{- end }}
      volumes:
        - name: socket
          emptyDir: {}
        - name: key
          secret:
            secretName: {{ .Values.keySecret | quote }}
            defaultMode: 0400
            items:
              - {key: client.toml, path: client.toml}
