# A whole cluster on one host. Each service and its volume are named like their node.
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
  kce-1:
    <<: *node
    command: [sfmedir-kce, --config, /nodes/kce-1/config.toml]
    volumes: ["kce-1:/nodes/kce-1", "seal-key:/etc/credstore"]

  witness-1:
    <<: *node
    command: [sfmedir-mcs, --witness, --config, /nodes/witness-1/config.toml]
    volumes: ["witness-1:/nodes/witness-1"]

  mcs-1:
    <<: *node
    command: [sfmedir-mcs, --config, /nodes/mcs-1/config.toml]
    volumes: ["mcs-1:/nodes/mcs-1"]

  mcs-2:
    <<: *node
    command: [sfmedir-mcs, --config, /nodes/mcs-2/config.toml]
    volumes: ["mcs-2:/nodes/mcs-2"]

  scs-1:
    <<: *node
    command: [sfmedir-scs, --config, /nodes/scs-1/config.toml]
    volumes: ["scs-1:/nodes/scs-1"]

  scs-2:
    <<: *node
    command: [sfmedir-scs, --config, /nodes/scs-2/config.toml]
    volumes: ["scs-2:/nodes/scs-2"]

  scs-3:
    <<: *node
    command: [sfmedir-scs, --config, /nodes/scs-3/config.toml]
    volumes: ["scs-3:/nodes/scs-3"]

  scs-4:
    <<: *node
    command: [sfmedir-scs, --config, /nodes/scs-4/config.toml]
    volumes: ["scs-4:/nodes/scs-4"]

  scs-5:
    <<: *node
    command: [sfmedir-scs, --config, /nodes/scs-5/config.toml]
    volumes: ["scs-5:/nodes/scs-5"]

  mo-1:
    <<: *node
    command: [sfmedir-mo, --config, /nodes/mo-1/config.toml]
    volumes: ["mo-1:/nodes/mo-1"]

  mu-1:
    <<: *node
    command: [sfmedir-mu, --config, /nodes/mu-1/config.toml]
    volumes: ["mu-1:/nodes/mu-1"]

  web-1:
    <<: *node
    command: [sfmedir-web, --config, /nodes/web-1/config.toml]
    volumes: ["web-1:/nodes/web-1"]
    ports: ["127.0.0.1:7480:7480"]

  coordinator-1:
    <<: *node
    command: [sfmedir-coordinator, --config, /nodes/coordinator-1/config.toml]
    volumes: ["coordinator-1:/nodes/coordinator-1"]

  participant-1:
    <<: *node
    command: [sfmedir-participant, --config, /nodes/participant-1/config.toml]
    volumes: ["participant-1:/nodes/participant-1"]

  # The command line: podman-compose --profile tools run --rm operator sfmedir status
  operator:
    <<: *node
    profiles: [tools]
    restart: "no"
    environment: {HOME: /nodes/operator-1}
    volumes: ["operator-1:/nodes/operator-1"]

  init:
    image: ${SFMEDIR_IMAGE:-localhost/sfmedir}
    profiles: [tools]
    # It gives the volumes to the user of the daemons.
    user: root
    network_mode: none
    command: [sfmedir, init, --volumes, /nodes]
    volumes:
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
