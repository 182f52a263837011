# The cluster of cluster/config on one host. Services are named like the addresses in the examples.
name: sfmedir

x-node: &node
  image: ${SFMEDIR_IMAGE:-localhost/sfmedir}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  # Running calls have 20 seconds to end.
  stop_grace_period: 30s

services:
  kce-1.example:
    <<: *node
    command: [sfmedir-kce, --config, /etc/sfmedir/kce-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "kce-1:/var/lib/sfmedir", "seal-key:/etc/credstore"]

  witness-1.example:
    <<: *node
    command: [sfmedir-mcs, --witness, --config, /etc/sfmedir/witness-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "witness-1:/var/lib/sfmedir"]

  mcs-1.example:
    <<: *node
    command: [sfmedir-mcs, --config, /etc/sfmedir/mcs-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "mcs-1:/var/lib/sfmedir"]

  mcs-2.example:
    <<: *node
    command: [sfmedir-mcs, --config, /etc/sfmedir/mcs-2.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "mcs-2:/var/lib/sfmedir"]

  scs-1.example:
    <<: *node
    command: [sfmedir-scs, --config, /etc/sfmedir/scs-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "scs-1:/var/lib/sfmedir"]

  scs-2.example:
    <<: *node
    command: [sfmedir-scs, --config, /etc/sfmedir/scs-2.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "scs-2:/var/lib/sfmedir"]

  scs-3.example:
    <<: *node
    command: [sfmedir-scs, --config, /etc/sfmedir/scs-3.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "scs-3:/var/lib/sfmedir"]

  scs-4.example:
    <<: *node
    command: [sfmedir-scs, --config, /etc/sfmedir/scs-4.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "scs-4:/var/lib/sfmedir"]

  scs-5.example:
    <<: *node
    command: [sfmedir-scs, --config, /etc/sfmedir/scs-5.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "scs-5:/var/lib/sfmedir"]

  mo-1.example:
    <<: *node
    command: [sfmedir-mo, --config, /etc/sfmedir/mo-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "mo-1:/var/lib/sfmedir"]

  mu-1.example:
    <<: *node
    command: [sfmedir-mu, --config, /etc/sfmedir/mu-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "mu-1:/var/lib/sfmedir"]

  web-1.example:
    <<: *node
    command: [sfmedir-web, --config, /etc/sfmedir/web-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "web-1:/var/lib/sfmedir"]
    ports: ["127.0.0.1:7480:7480"]

  coordinator-1.example:
    <<: *node
    command: [sfmedir-coordinator, --config, /etc/sfmedir/coordinator-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "coordinator-1:/var/lib/sfmedir"]

  participant-1.example:
    <<: *node
    command: [sfmedir-participant, --config, /etc/sfmedir/participant-1.toml]
    volumes: ["./nodes:/etc/sfmedir:ro", "participant-1:/var/lib/sfmedir"]

  # The command line: podman-compose --profile tools run --rm operator sfmedir status
  operator:
    <<: *node
    profiles: [tools]
    restart: "no"
    environment: {SFMEDIR_CONFIG: /etc/sfmedir/operator-with-web.toml}
    volumes: ["./nodes:/etc/sfmedir:ro", "operator-1:/home/operator"]

  first-day:
    image: ${SFMEDIR_IMAGE:-localhost/sfmedir}
    profiles: [tools]
    # It gives the volumes to the user of the daemons.
    user: root
    network_mode: none
    command: [bash, /first-day.sh]
    volumes:
      - ./first-day.sh:/first-day.sh:ro
      # For the recovery sheet. The output of a container would go into a log.
      - ./sheet:/sheet
      - ./nodes:/etc/sfmedir:ro
      - seal-key:/etc/credstore
      - kce-1:/nodes/kce-1
      - witness-1:/nodes/witness-1
      - mcs-1:/nodes/mcs-1
      - mcs-2:/nodes/mcs-2
      - scs-1:/nodes/scs-1
      - scs-2:/nodes/scs-2
      - scs-3:/nodes/scs-3
      - scs-4:/nodes/scs-4
      - scs-5:/nodes/scs-5
      - mo-1:/nodes/mo-1
      - mu-1:/nodes/mu-1
      - web-1:/nodes/web-1
      - coordinator-1:/nodes/coordinator-1
      - participant-1:/nodes/participant-1
      - operator-1:/nodes/operator-1

volumes:
  seal-key:
  kce-1:
  witness-1:
  mcs-1:
  mcs-2:
  scs-1:
  scs-2:
  scs-3:
  scs-4:
  scs-5:
  mo-1:
  mu-1:
  web-1:
  coordinator-1:
  participant-1:
  operator-1:
