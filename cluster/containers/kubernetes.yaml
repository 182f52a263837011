# The cluster of cluster/config, for Kubernetes 1.31 or later. README.md says how to start it.
apiVersion: v1
kind: List
items:
  # Pods get the names of the examples, such as kce-1.example.
  - apiVersion: v1
    kind: Service
    metadata: {name: example}
    spec:
      clusterIP: None
      # Voters must find each other before they are ready.
      publishNotReadyAddresses: true
      selector: {app: sfmedir}

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: kce}
    spec:
      <<: &set
        serviceName: example
        ordinals: {start: 1}
        podManagementPolicy: Parallel
        volumeClaimTemplates:
          - metadata: {name: state}
            spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
      selector: {matchLabels: {role: kce}}
      template:
        metadata: {labels: {app: sfmedir, role: kce}}
        spec:
          <<: &pod
            automountServiceAccountToken: false
            enableServiceLinks: false
            securityContext:
              runAsNonRoot: true
              runAsUser: 10001
              runAsGroup: 10001
              fsGroup: 10001
              # "Always" would open private files to the group, and daemons refuse such files.
              fsGroupChangePolicy: OnRootMismatch
              seccompProfile: {type: RuntimeDefault}
          volumes:
            - &nodes {name: nodes, configMap: {name: nodes}}
            - {name: seal-key, secret: {secretName: seal-key}}
          initContainers:
            # Waits until a person has made the keys, or the log of a voter. This must not happen by
            # itself: a voter that has lost its disk must never vote again under its name.
            - &first-day
              <<: &container
                image: localhost/sfmedir
                env:
                  - {name: NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                  - {name: CREDENTIALS_DIRECTORY, value: /run/credentials}
                securityContext:
                  allowPrivilegeEscalation: false
                  readOnlyRootFilesystem: true
                  capabilities: {drop: [ALL]}
              name: first-day
              command:
                - bash
                - -c
                - |
                  trap 'exit 1' TERM
                  until [ -e /var/lib/sfmedir/initialized ]; do sleep 1; done
                  # Let the person's command end: it would be killed with this container.
                  sleep 1
              volumeMounts: &with-seal-key
                - &state {name: state, mountPath: /var/lib/sfmedir}
                - &configuration {name: nodes, mountPath: /etc/sfmedir}
                - {name: seal-key, mountPath: /run/credentials}
          containers:
            - <<: &daemon
                <<: *container
                name: daemon
                # The daemon serves metrics when it is ready for calls.
                readinessProbe: &answers
                  httpGet: {path: /metrics, port: 9464}
                  timeoutSeconds: 5
                livenessProbe: {<<: *answers, periodSeconds: 30, failureThreshold: 4}
                # Replaying a long log, or reading a whole disk, takes time.
                startupProbe: {<<: *answers, failureThreshold: 720}
                resources: {requests: {cpu: 250m, memory: 512Mi}}
              command: [sfmedir-kce, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-seal-key

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: mcs}
    spec:
      <<: *set
      replicas: 2
      selector: {matchLabels: {role: mcs}}
      # Two voters must not restart at once: delete one pod after the other.
      updateStrategy: &by-hand {type: OnDelete}
      template:
        metadata: {labels: {app: sfmedir, role: mcs, voter: "true"}}
        spec:
          <<: &voter
            <<: *pod
            affinity:
              podAntiAffinity:
                requiredDuringSchedulingIgnoredDuringExecution:
                  - topologyKey: kubernetes.io/hostname
                    labelSelector: {matchLabels: {voter: "true"}}
            volumes: &with-join-files
              - *nodes
              - {name: join, secret: {secretName: join}}
            initContainers:
              - <<: *first-day
                volumeMounts: &with-join-file
                  - *state
                  - *configuration
                  # Each pod sees only its own file.
                  - {name: join, mountPath: /run/credentials/join-file, subPathExpr: $(NODE).join}
          containers:
            - <<: *daemon
              command: [sfmedir-mcs, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-join-file

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: witness}
    spec:
      <<: *set
      selector: {matchLabels: {role: witness}}
      updateStrategy: *by-hand
      template:
        metadata: {labels: {app: sfmedir, role: witness, voter: "true"}}
        spec:
          <<: *voter
          containers:
            - <<: *daemon
              command: [sfmedir-mcs, --witness, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-join-file

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: scs}
    spec:
      <<: *set
      replicas: 5
      selector: {matchLabels: {role: scs}}
      volumeClaimTemplates:
        - metadata: {name: state}
          spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Gi}}}
      template:
        metadata: {labels: {app: sfmedir, role: scs}}
        spec:
          <<: *pod
          # Images must survive the loss of a machine.
          affinity:
            podAntiAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector: {matchLabels: {role: scs}}
          volumes: *with-join-files
          containers:
            - <<: *daemon
              command: [sfmedir-scs, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-join-file

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: mo}
    spec:
      <<: *set
      selector: {matchLabels: {role: mo}}
      template:
        metadata: {labels: {app: sfmedir, role: mo}}
        spec:
          <<: *pod
          volumes: *with-join-files
          containers:
            - <<: *daemon
              command: [sfmedir-mo, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-join-file

  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: mu}
    spec:
      <<: *set
      selector: {matchLabels: {role: mu}}
      template:
        metadata: {labels: {app: sfmedir, role: mu}}
        spec:
          <<: *pod
          volumes: *with-join-files
          containers:
            - <<: *daemon
              command: [sfmedir-mu, --config, /etc/sfmedir/$(NODE).toml]
              volumeMounts: *with-join-file

  # The command line: kubectl exec operator-1 -- sfmedir status
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: operator}
    spec:
      <<: *set
      selector: {matchLabels: {role: operator}}
      template:
        metadata: {labels: {app: sfmedir, role: operator}}
        spec:
          <<: *pod
          volumes: [*nodes]
          containers:
            - <<: *container
              name: shell
              command: [bash, -c, trap exit TERM; while sleep 1; do :; done]
              volumeMounts: [*configuration, {name: state, mountPath: /home/operator}]

  # Drained machines take at most one voter and one slave away at a time.
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: voters}
    spec: {maxUnavailable: 1, selector: {matchLabels: {voter: "true"}}}

  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: {name: slaves}
    spec: {maxUnavailable: 1, selector: {matchLabels: {role: scs}}}

  # Pods call each other and look up names, nothing else. Only the monitoring reaches their metrics.
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: all}
    spec:
      podSelector: {matchLabels: {app: sfmedir}}
      policyTypes: [Ingress, Egress]
      egress:
        - to: [{podSelector: {matchLabels: {app: sfmedir}}}]
        - to: [{namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}]
          ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
      ingress:
        - from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
          ports: [{port: 9464}]

  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: kce}
    spec:
      podSelector: {matchLabels: {role: kce}}
      ingress:
        - from: [{podSelector: {matchLabels: {app: sfmedir}}}]
          ports: [{port: 7400}]

  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: voters}
    spec:
      podSelector: {matchLabels: {voter: "true"}}
      ingress:
        - from:
            - podSelector:
                matchExpressions:
                  - {key: role, operator: In, values: [mcs, witness, mo, mu, operator]}
          ports: [{port: 7410}]

  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: slaves}
    spec:
      podSelector: {matchLabels: {role: scs}}
      ingress:
        - from:
            - podSelector:
                matchExpressions: [{key: role, operator: In, values: [mcs, operator]}]
          ports: [{port: 7431}]

  # Plain images travel to owners and users. Add the hospital's network here if it calls them.
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: {name: hospital}
    spec:
      podSelector: {matchExpressions: [{key: role, operator: In, values: [mo, mu]}]}
      ingress:
        - from: [{podSelector: {matchLabels: {role: operator}}}]
          ports: [{port: 7403}, {port: 7404}]
