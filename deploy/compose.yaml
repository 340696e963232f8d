# A fleet to try on one Linux machine: three coordinators, two agents, an S3 server.
#
#   make image                                 # the image slipway:latest, of this tree
#   docker-compose -f deploy/compose.yaml up -d
#   . deploy/compose.env                       # SLIPWAY_URL and the like for bin/slipway
#   bin/slipway run -f FILE --follow
#
# The fleet's network is 172.30.70.0/24. If Docker reports that it overlaps with another,
# export its first three numbers before the first start, as in SLIPWAY_NET=10.214.70.
#
# Hosts of a real fleet run the packages, not this: an agent in a container ends the
# requests of steps that go through it whenever its container is restarted.
x-slipway: &slipway
  image: ${SLIPWAY_IMAGE:-slipway:latest}
  restart: unless-stopped

x-coordinator: &coordinator
  <<: *slipway
  command: [coordinator]
  environment: &coordinator-env
    SLIPWAY_DATA_DIR: /var/lib/slipway
    SLIPWAY_LISTEN: 0.0.0.0:7070
    SLIPWAY_SEEDS: ${SLIPWAY_NET:-172.30.70}.11:7072,${SLIPWAY_NET:-172.30.70}.12:7072,${SLIPWAY_NET:-172.30.70}.13:7072
    SLIPWAY_BOOTSTRAP_EXPECT: 3
    SLIPWAY_SECRET_FILE: /secret/cluster.secret
    SLIPWAY_STORE_ENDPOINT: http://${SLIPWAY_NET:-172.30.70}.10:9000
    SLIPWAY_STORE_REGION: us-east-1
    SLIPWAY_STORE_BUCKET: slipway
    # Agents that join are told them, too.
    SLIPWAY_STORE_ACCESS_KEY: slipway
    SLIPWAY_STORE_SECRET_KEY: only-for-trying
  depends_on:
    secret: { condition: service_completed_successfully }
    s3: { condition: service_started }

# Agents stand in the host's network, where their steps' containers reach them, and
# their folders have the same path inside and outside, since the host's engine
# mounts them into steps.
x-agent: &agent
  <<: *slipway
  network_mode: host
  entrypoint: [/bin/sh, -ec]
  command:
    - |
      # A kit alone does not do: its certificate ends while all is off for a day.
      slipway agent run --check --data "$$SLIPWAY_DATA_DIR" >/dev/null 2>&1 ||
        slipway agent join ${SLIPWAY_NET:-172.30.70}.11:7071 --token "$$(cat /invitation/token)" --data "$$SLIPWAY_DATA_DIR"
      exec slipway agent run --data "$$SLIPWAY_DATA_DIR"
  depends_on:
    invitation: { condition: service_completed_successfully }

services:
  s3:
    <<: *slipway
    command: [s3dev, --data, /data, --listen, "0.0.0.0:9000", --bucket, slipway]
    environment: { AWS_ACCESS_KEY_ID: slipway, AWS_SECRET_ACCESS_KEY: only-for-trying, AWS_REGION: us-east-1 }
    volumes: ["s3:/data"]
    networks: { fleet: { ipv4_address: "${SLIPWAY_NET:-172.30.70}.10" } }

  # The cluster's secret, made once.
  secret:
    <<: *slipway
    restart: "no"
    entrypoint: [/bin/sh, -ec]
    command: ["[ -e /secret/cluster.secret ] || slipway cluster init --secret /secret/cluster.secret"]
    volumes: ["secret:/secret"]
    networks: [fleet]

  ci-1:
    <<: *coordinator
    environment: { <<: *coordinator-env, SLIPWAY_ZONE: a }
    volumes: ["ci-1:/var/lib/slipway", "secret:/secret"]
    networks: { fleet: { ipv4_address: "${SLIPWAY_NET:-172.30.70}.11" } }
  ci-2:
    <<: *coordinator
    environment: { <<: *coordinator-env, SLIPWAY_ZONE: b }
    volumes: ["ci-2:/var/lib/slipway", "secret:/secret"]
    networks: { fleet: { ipv4_address: "${SLIPWAY_NET:-172.30.70}.12" } }
  ci-3:
    <<: *coordinator
    environment: { <<: *coordinator-env, SLIPWAY_ZONE: c }
    volumes: ["ci-3:/var/lib/slipway", "secret:/secret"]
    networks: { fleet: { ipv4_address: "${SLIPWAY_NET:-172.30.70}.13" } }

  # A join token for the agents, as soon as there is a cluster.
  invitation:
    <<: *slipway
    restart: on-failure
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        export SLIPWAY_URL=https://${SLIPWAY_NET:-172.30.70}.11:7070 SLIPWAY_CA_FILE=/ci-1/ca.pem SLIPWAY_TOKEN="$$(cat /ci-1/token)"
        slipway agent token create --uses 100 --ttl 720h --quiet > /invitation/token
    volumes: ["ci-1:/ci-1:ro", "invitation:/invitation"]
    networks: [fleet]
    depends_on: [ci-1, ci-2, ci-3]

  agent-1:
    <<: *agent
    environment: { SLIPWAY_DATA_DIR: /var/lib/slipway-compose/agent-1, SLIPWAY_NAME: agent-1, SLIPWAY_RUNTIME_DIR: /run/slipway-compose/1 }
    volumes: &agent-volumes
      - /var/run/docker.sock:/var/run/docker.sock
      - /var/lib/docker:/var/lib/docker:ro # how full its disk is
      - /var/lib/containerd:/var/lib/containerd:ro # the same, of the images of newer engines
      - /var/lib/slipway-compose:/var/lib/slipway-compose
      - /run/slipway-compose:/run/slipway-compose
      - invitation:/invitation:ro
  agent-2:
    <<: *agent
    environment: { SLIPWAY_DATA_DIR: /var/lib/slipway-compose/agent-2, SLIPWAY_NAME: agent-2, SLIPWAY_RUNTIME_DIR: /run/slipway-compose/2 }
    volumes: *agent-volumes

networks:
  fleet:
    ipam: { config: [{ subnet: "${SLIPWAY_NET:-172.30.70}.0/24" }] }

volumes: { s3: {}, secret: {}, ci-1: {}, ci-2: {}, ci-3: {}, invitation: {} }
