{{/* The roles with their numbers of pods, their ports, and the roles that may call them. */}}
{{- define "roles" -}}
kce: {count: {{ .Values.kce.replicas }}, port: 7400, callers: []}
voter: {count: {{ len .Values.voters }}, port: 7410, callers: [voter, mo, mu, operator]}
scs: {count: {{ .Values.scs.replicas }}, port: 7431, callers: [voter, operator]}
mo: {count: {{ .Values.mo.replicas }}, port: 7403, callers: [web, gateway, participant, operator]}
mu: {count: {{ .Values.mu.replicas }}, port: 7404, callers: [web, gateway, operator]}
web: {count: {{ .Values.web.replicas }}, port: 7406, callers: [operator], public: 7480}
gateway:
  {count: {{ .Values.gateway.replicas }}, port: 7405, callers: [operator, web], public: 11112}
coordinator:
  {count: {{ min 1 .Values.coordinator.replicas }}, port: 7407, callers: [participant, operator]}
participant: {count: {{ min 1 .Values.participant.replicas }}, port: 7408, callers: [operator]}
operator: {count: 1}
{{- end }}

{{/* The name in the certificate of a pod. Takes a list: values, role, number from 0. */}}
{{- define "node" -}}
{{- $role := index . 1 }}
{{- if eq $role "voter" }}{{ index (first .).voters (last .) }}
{{- else }}{{ $role }}-{{ add1 (last .) }}{{ end }}
{{- end }}

{{/* The configuration of a pod. Takes a list: context, role, number from 0. */}}
{{- define "configuration" -}}
{{- $values := (first .).Values }}
{{- $role := index . 1 }}
{{- $roles := include "roles" (first .) | fromYaml }}
{{- $own := get $values $role }}
{{- $node := include "node" (list $values $role (last .)) }}
{{- $kind := regexReplaceAll "-[0-9]+$" $node "" }}
{{- $isPerson := eq $role "operator" -}}
cluster = {{ quote $values.cluster }}
{{- if $isPerson }}
state_directory = "/home/operator/identity"
{{- else }}
node = {{ quote $node }}
listen = "0.0.0.0:{{ (get $roles $role).port }}"
public_address = "{{ $role }}-{{ add1 (last .) }}.sfmedir:{{ (get $roles $role).port }}"
state_directory = "/var/lib/sfmedir/{{ $kind }}"
{{- end }}
{{- if eq $role "kce" }}
seal_key_file = "/run/credentials/seal-key"
{{- end }}
{{- if ne $node "kce-1" }}
key_control = "kce-1.sfmedir:7400"
join_file = {{ ternary "/var/lib/sfmedir/token" "/run/credentials/join-file" (eq $role "kce") | quote }}
{{- end }}
{{- if has $role (list "mo" "mu") }}
model = {{ quote $values.model }}
encoder = {{ quote $values.encoder }}
{{- end }}
{{- if eq $role "web" }}
http_listen = "0.0.0.0:7480"
url = {{ required "set web.url to the address of the page" $own.url | quote }}
certificate_file = "/run/credentials/own/tls.crt"
key_file = "/run/credentials/own/tls.key"
{{- else if and (eq $role "mu") $roles.web.count }}
page_url = {{ quote $values.web.url }}
{{- else if eq $role "gateway" }}
dicom_listen = "0.0.0.0:11112"
{{- end }}
{{- if ne $kind "witness" }}
{{ $own.settings }}
{{- end }}
{{- if has $role (list "voter" "mo" "mu") }}
{{- range $number, $voter := $values.voters }}
{{- $isMaster := hasPrefix "mcs-" $voter }}
{{- if or $isMaster (eq $role "voter") }}
[[{{ if $isMaster }}masters{{ else }}witness{{ end }}]]
node = {{ quote $voter }}
address = "voter-{{ add1 $number }}.sfmedir:7410"
{{- end }}
{{- end }}
{{- end }}
{{- if eq $kind "mcs" }}
{{- range until (int $values.scs.replicas) }}
[[slaves]]
node = "scs-{{ add1 . }}"
address = "scs-{{ add1 . }}.sfmedir:7431"
{{- end }}
{{- end }}
{{- with get $values.scs.buckets $node }}
[bucket]
credentials_file = "/run/credentials/bucket"
{{- range $key, $value := . }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- with $own.database }}
[index]
database = {{ quote . }}
{{- end }}
{{- if not $isPerson }}
[metrics]
listen = "0.0.0.0:9464"
{{- end }}
{{ $own.tables }}
{{- end }}

{{/* The arguments of first-day.sh. */}}
{{- define "members" -}}
{{- $people := dict "operator" "operator,uploader,reader" }}
{{- range $role, $facts := include "roles" . | fromYaml }}
{{- range $number := until (int $facts.count) }}
{{- $node := include "node" (list $.Values $role $number) }}
{{- $roles := get $people $role | default (regexReplaceAll "-[0-9]+$" $node "") }}
{{- if ne $node "kce-1" }}
- {{ $role }}-{{ add1 $number }}:{{ $node }}:{{ $roles }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers share. */}}
{{- define "container" -}}
{{- $image := required "set image.repository" .Values.image.repository -}}
image: "{{ $image }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
  - {name: CREDENTIALS_DIRECTORY, value: /run/credentials}
  - {name: SFMEDIR_CONFIG, value: /etc/sfmedir/$(POD).toml}
{{- end }}
