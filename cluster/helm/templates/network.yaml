# It gives each pod a name, such as kce-1.sfmedir.
apiVersion: v1
kind: Service
metadata: {name: sfmedir}
spec:
  clusterIP: None
  # Voters and slaves become ready only after others have found them.
  publishNotReadyAddresses: true
  selector: {app: sfmedir}
{{- $policy := .Values.networkPolicy }}
{{- range $role, $facts := include "roles" . | fromYaml }}
{{- $own := get $.Values $role }}
{{- if and $facts.count $facts.public }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $role }}}
spec:
  type: {{ $own.serviceType }}
  # A download, a login at the provider, and a commitment each need the pod that has begun them.
  sessionAffinity: ClientIP
  {{- if ne $own.serviceType "ClusterIP" }}
  # The gateway admits senders by their addresses.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {app: sfmedir, role: {{ $role }}}
  ports:
    {{- if eq $role "web" }}
    - {name: https, port: 443, targetPort: 7480}
    {{- else }}
    - {name: dicom, port: 11112}
    - {name: dicom-tls, port: 2762}
    - {name: hl7, port: 2575}
    - {name: hl7-tls, port: 2576}
    {{- end }}
{{- end }}
{{- if and $facts.count $policy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ $role }}}
spec:
  podSelector: {matchLabels: {app: sfmedir, role: {{ $role }}}}
  policyTypes: [Ingress, Egress]
  egress:
    - to: [{podSelector: {matchLabels: {app: sfmedir}}}]
    - ports:
        - {port: 53, protocol: UDP}
        {{- range concat (list 53) ($own.ports | default list) }}
        - {port: {{ . }}}
        {{- end }}
  {{- if $facts.port }}
  ingress:
    - ports: [{port: {{ $facts.port }}}]
      from:
        - podSelector:
            matchLabels: {app: sfmedir}
            {{- with $facts.callers }}
            matchExpressions: [{key: role, operator: In, values: {{ toJson . }}}]
            {{- end }}
    - ports: [{port: 9464}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: {{ $policy.monitoring }}}}
    {{- with $facts.public }}
    - ports: [{port: {{ . }}}{{ if eq $role "gateway" }}, {port: 2762}, {port: 2575}, {port: 2576}{{ end }}]
      from:
        {{- range $policy.hospital }}
        - ipBlock: {cidr: {{ . }}}
        {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
