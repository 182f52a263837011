# The cluster's name in all certificates. It cannot change.
cluster: hospital

image:
  # The image of cluster/containers, in a registry of yours.
  repository: ""
  # Default: the chart's version.
  tag: ""
  pullSecrets: []

# Files in the image, for owners and users (docs/operate/change-the-model.md).
model: /usr/share/sfmedir/models/default.safetensors
encoder: /usr/share/sfmedir/models/encoder.safetensors

# Default: the cluster's. Volumes must be block devices that can move between machines.
storageClass: ""

# For the audit export (docs/formats/audit.md): the folder of rsyslog's socket on each machine, with
# the group 10001. Daemons see it at the same path; set syslog_socket in their `tables`. The
# namespace must allow hostPath volumes.
syslogFolder: ""

# Pod voter-1 runs the first one, and so on. A voter that has lost its volume needs a new name.
voters: [mcs-1, mcs-2, witness-1]

# Each role has:
#   replicas     0 leaves it out. With 2, one pod stands in for the other.
#   storage      the size of each volume.
#   memory       what is reserved, and then the limit if there is one.
#   ports        TCP ports outside of the cluster that it may call.
#   settings     lines for the start of its configuration (cluster/config).
#   tables       tables for the end of it.
#   secret       a secret whose files appear in /run/credentials/own.
kce: {replicas: 2, storage: 10Gi, memory: [256Mi, 1Gi], ports: [443, 6443]}
voter: {storage: 100Gi, memory: [1Gi, 8Gi]}
mo: {replicas: 2, storage: 50Gi, memory: [1Gi, 4Gi]}
operator: {storage: 1Gi, memory: [64Mi, 1Gi]}
coordinator: {replicas: 0, storage: 10Gi, memory: [256Mi, 2Gi]}
participant: {replicas: 0, storage: 10Gi, memory: [256Mi, 5Gi]}

scs:
  replicas: 5
  storage: 500Gi
  memory: [256Mi, 4Gi]
  ports: [443]
  # The table [bucket] of each slave (docs/operate/buckets.md), such as
  #   scs-1: {url: "https://s3.example/shadows", region: eu-central-1}
  buckets: {}
  # A secret with a file of credentials for each of these slaves, under the slave's name.
  bucketSecret: ""

mu:
  replicas: 2
  storage: 50Gi
  memory: [1Gi, 8Gi]
  ports: [5432]
  # The URL of PostgreSQL (docs/operate/postgresql.md), and a secret whose key `password` opens it.
  database: ""
  databaseSecret: ""

web:
  replicas: 2
  storage: 10Gi
  memory: [128Mi, 2Gi]
  ports: [443]
  # The address in browsers, and a secret of the type kubernetes.io/tls for its host.
  url: ""
  secret: web-tls
  serviceType: ClusterIP

# It needs [[pacs]] or [[senders]] in `tables` (docs/operate/pacs.md). For HL7, put
# hl7_listen = "0.0.0.0:2575" into `settings`, and [[hl7_senders]] into `tables`.
gateway:
  replicas: 0
  storage: 30Gi
  memory: [128Mi, 1Gi]
  ports: [104, 2762, 4242, 11112]
  serviceType: LoadBalancer

networkPolicy:
  enabled: true
  # The namespace of Prometheus.
  monitoring: monitoring
  # The networks that may call the page and the gateway.
  hospital: [0.0.0.0/0]
