{{- range $role, $facts := include "roles" . | fromYaml }}
{{- if $facts.count }}
{{- $own := get $.Values $role }}
{{- $isPerson := not $facts.port }}
{{- $files := dict }}
{{- range $number := until (int $facts.count) }}
{{- $text := include "configuration" (list $ $role $number) }}
{{- $_ := set $files (printf "%s-%d.toml" $role (add1 $number)) $text }}
{{- end }}
{{- with get (dict "kce" "first-day.sh" "voter" "voter.sh") $role }}
{{- $_ := set $files . ($.Files.Get (print "files/" .)) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: {{ $role }}}
data: {{- toYaml $files | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $role }}}
spec:
  serviceName: sfmedir
  replicas: {{ $facts.count }}
  ordinals: {start: 1}
  # An upgrade still takes one pod after the other, and waits until each is ready.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: sfmedir, role: {{ $role }}}}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ $own.storage }}}}
        {{- with $.Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
  template:
    metadata:
      labels: {app: sfmedir, role: {{ $role }}}
      {{- /* The log lists the members, so other lists in the files restart no voter. */}}
      {{- $read := ternary (list $own (get $files "voter.sh")) $files (eq $role "voter") }}
      annotations: {sfmedir/configuration: {{ toJson $read | sha256sum }}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson $.Values.image.pullSecrets }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # "Always" would open private files to the group, and daemons refuse such files.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # The loss of a machine must take only one pod of each role.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: sfmedir, role: {{ $role }}}}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: sfmedir, role: {{ $role }}}}
      volumes:
        - {name: configuration, configMap: {name: {{ $role }}}}
        {{- if and $.Values.syslogFolder (not $isPerson) }}
        - {name: syslog, hostPath: {path: {{ $.Values.syslogFolder }}, type: Directory}}
        {{- end }}
        {{- with $own.secret }}
        - {name: own, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- with $own.bucketSecret }}
        - {name: buckets, secret: {secretName: {{ . }}}}
        {{- end }}
        {{- if ne $role "kce" }}
        - {name: join, secret: {secretName: join}}
        {{- else }}
        - {name: seal-key, secret: {secretName: seal-key}}
        - name: api
          projected:
            sources: [{serviceAccountToken: {path: token}}, {configMap: {name: kube-root-ca.crt}}]
      serviceAccountName: first-day
      initContainers:
        - name: first-day
          {{- include "container" $ | nindent 10 }}
          command: [bash, /etc/sfmedir/first-day.sh]
          args: {{- include "members" $ | indent 12 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/sfmedir}
            - {name: configuration, mountPath: /etc/sfmedir}
            - {name: seal-key, mountPath: /run/credentials}
            - {name: api, mountPath: /run/api}
        {{- end }}
      containers:
        - name: {{ $role }}
          {{- include "container" $ | nindent 10 }}
            {{- with $own.databaseSecret }}
            - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: {{ . }}, key: password}}}
            {{- end }}
          {{- if eq $role "voter" }}
          command: [bash, /etc/sfmedir/voter.sh]
          {{- else if $isPerson }}
          command: [bash, -c, "trap exit TERM; sleep infinity & wait"]
          {{- else }}
          command: [sfmedir-{{ replace "gateway" "pacs" $role }}, --config, $(SFMEDIR_CONFIG)]
          {{- end }}
          resources:
            requests: {cpu: 100m, memory: {{ first $own.memory }}}
            {{- range rest $own.memory }}
            limits: {memory: {{ . }}}
            {{- end }}
          volumeMounts:
            - {name: configuration, mountPath: /etc/sfmedir}
            - name: state
              mountPath: {{ if $isPerson }}/home/operator{{ else }}/var/lib/sfmedir{{ end }}
            {{- if eq $role "kce" }}
            - {name: seal-key, mountPath: /run/credentials/seal-key, subPath: seal-key}
            {{- else }}
            # Each pod sees only its own secrets.
            - {name: join, mountPath: /run/credentials/join-file, subPathExpr: $(POD)}
            {{- end }}
            {{- if eq $role "voter" }}
            - {name: join, mountPath: /run/credentials/first-voters, subPath: first-voters}
            {{- end }}
            {{- if $own.bucketSecret }}
            - {name: buckets, mountPath: /run/credentials/bucket, subPathExpr: $(POD)}
            {{- end }}
            {{- if and $.Values.syslogFolder (not $isPerson) }}
            - {name: syslog, mountPath: {{ $.Values.syslogFolder }}, readOnly: true}
            {{- end }}
            {{- if $own.secret }}
            - {name: own, mountPath: /run/credentials/own}
            {{- end }}
          {{- if not $isPerson }}
          {{- if $facts.public }}
          # The service must stop routing to the pod before the daemon stops listening.
          lifecycle: {preStop: {exec: {command: [sleep, "3"]}}}
          {{- end }}
          ports: [{name: metrics, containerPort: 9464}]
          # Replaying a log, or rebuilding a slave from its bucket, can take two hours.
          startupProbe: {tcpSocket: {port: metrics}, periodSeconds: 2, failureThreshold: 3600}
          readinessProbe:
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            {{- if and (gt (int $facts.count) 1) (ne $role "scs") }}
            # Its callers may have its old address for as long as DNS keeps it.
            initialDelaySeconds: 35
            {{- end }}
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          {{- end }}
{{- if gt (int $facts.count) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $role }}}
spec: {maxUnavailable: 1, selector: {matchLabels: {app: sfmedir, role: {{ $role }}}}}
{{- end }}
{{- end }}
{{- end }}
