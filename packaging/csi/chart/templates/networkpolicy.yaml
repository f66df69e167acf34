{{- /*
Pods usually leave their node under its address, so a pod that knows a volume's secret path can use it.
The policy names a port instead of addresses, because a gateway serves NFS at all of its addresses.
*/}}
{{- $port := .Values.networkPolicy.nfsPort }}
{{- range .Values.networkPolicy.namespaces }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny-nfs.{{ $.Values.driverName }}
  namespace: {{ quote . }}
  labels: {{- include "ashlar.labels" $ | nindent 4 }}
spec:
  podSelector: {}
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector: {}
    - ports:
        {{- range list "TCP" "UDP" }}
        - {protocol: {{ . }}, port: 1, endPort: {{ sub $port 1 }}}
        - {protocol: {{ . }}, port: {{ add $port 1 }}, endPort: 65535}
        {{- end }}
        - {protocol: SCTP}
{{- end }}
