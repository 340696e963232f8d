# The JSON Schema of service files. It follows the conventions of schema.yaml.
x-anchors:
  - &object { type: object, additionalProperties: false }
  - &text { type: [string, number, boolean] }
  - &texts { type: [string, number, boolean, array], items: { type: [string, number, boolean, array] } } # an item may be an alias of a list
  - &values { type: object, additionalProperties: *text }
  - &integer { anyOf: [{ type: integer }, { type: string, pattern: '^[-+]?[0-9]+$' }] }
  - &duration { anyOf: [{ type: string }, { const: 0 }], examples: [10s, 2m, 72h] }
  - &secrets { anyOf: [*text, { type: object, additionalProperties: { type: [string, number, boolean, object, "null"] } }] }
  - &volume { anyOf: [{ type: string, pattern: ":" }, { $ref: "#/definitions/volume" }, { type: object, additionalProperties: { type: string, pattern: "^/" } }] }
  - &peer
    anyOf:
      - { type: string }
      - { $ref: "#/definitions/peer" }
      - { type: object, additionalProperties: { anyOf: [{ type: [string, "null"] }, { $ref: "#/definitions/peer" }] } }
  - &environments { type: object, additionalProperties: { anyOf: [{ type: "null" }, { $ref: "#/definitions/environment" }] } }
  - &egress_rule
    anyOf:
      - { type: [string, boolean] }
      - { $ref: "#/definitions/egress" }
      - { type: object, patternProperties: { '\.|^internet$': *texts }, additionalProperties: false }

$schema: http://json-schema.org/draft-07/schema#
title: a service file
description: A service that Slipway hosts
<<: *object
required: [service, deploy]
patternProperties: { "^x-": { description: Ignored; holds YAML anchors } }
properties:
  version: { description: Format version, enum: [1, "1"] }
  service: { description: "Name of the service, unique in the cluster", type: string }
  sources: { description: "The files that the service is built from beside its own directory, from the repository's root", <<: *texts }
  build: { description: "How the image is built: a directory with a Dockerfile, or a mapping", anyOf: [*text, { $ref: "#/definitions/build" }] }
  release: { description: The workflow whose runs produce releases, anyOf: [{ type: string }, { $ref: "#/definitions/release" }] }
  deploy: &deploy { description: How the service runs, allOf: [{ $ref: "#/definitions/deploy" }] }
  processes: &processes
    description: Further long-running containers of the release, by name
    anyOf: [*text, { type: object, additionalProperties: { anyOf: [*texts, { type: "null" }, { $ref: "#/definitions/process" }] } }]
  jobs: &jobs
    description: Commands that run on a schedule or manually, by name
    anyOf: [*text, { type: object, additionalProperties: { anyOf: [*texts, { type: "null" }, { $ref: "#/definitions/job" }] } }]
  notify: &notify
    description: Receivers of notifications about the service, or none
    anyOf: [*text, { $ref: "#/definitions/notification" }, { type: array, items: { $ref: "#/definitions/notification" } }]
  peers: &peers { description: The services and external URLs that this service calls by name, anyOf: [*peer, { type: array, items: *peer }] }
  allow: &allow { description: "Callers from other tenants or environments, as [TENANT/]SERVICE[@ENVIRONMENT]. It makes the service private, unless public is true", <<: *texts }
  egress: &egress
    description: "The networks and ports that the service may reach beside its peers and resources, as NETWORK[:PORTS]; or none, or any"
    anyOf: [*egress_rule, { type: array, items: *egress_rule }]
  resources:
    description: Cloud resources by name
    type: object
    additionalProperties: { anyOf: [{ type: string }, { $ref: "#/definitions/bucket" }, { $ref: "#/definitions/database" }, { $ref: "#/definitions/stack" }] }
  verify: &verify { description: "The workflow that verifies a deployment, or none", anyOf: [*text, { $ref: "#/definitions/verify" }] }
  environments:
    description: Settings by environment, merged over deploy
    anyOf: [{ type: string }, *environments, { type: array, items: { anyOf: [{ type: string }, *environments] } }]
  pipeline: { description: The environments through which a release is promoted, <<: *texts }

definitions:
  build:
    title: the build of a service
    <<: *object
    properties:
      context: { description: "The directory to build, relative to the one that holds .slipway", <<: *text }
      dockerfile: { description: "The Dockerfile, relative to the context", <<: *text }
      target: { description: The stage to build, <<: *text }
      args: { description: Build arguments, anyOf: [*values, { type: array }] }
      secrets: { description: "Names of the secrets that RUN --mount=type=secret can read", <<: *texts }
      push: { description: Other repositories that receive the image, <<: *texts }
      name: { description: "The repository in the cluster's registry; the default is the service's name", <<: *text }
      platforms: { description: "Platforms to build natively and combine into one index: linux/amd64, linux/arm64", <<: *texts }
      resources: { description: "Limits of the build, as in a step", type: object }
      timeout: { description: Time limit of the build; the default is 1h, <<: *duration }
      checkout: { description: "Checkout options, as in a step", type: [boolean, object] }
      registry_auth: { description: Names of registry credentials, <<: *texts }
      queue: { description: The queue of the agents that build, <<: *text }
      tags: { description: Tags that the agent must have, type: [object, array, string] }
  deploy:
    title: deploy
    <<: *object
    properties: &config
      workflow: { description: Deploy by running this workflow instead of containers, <<: *text }
      command: &command { description: Replaces the image's entrypoint and arguments, <<: *texts }
      args: &args { description: Arguments for command or for the image's entrypoint, <<: *texts }
      workdir: &workdir { description: "The working directory; the default is the image's", type: string }
      files: &files
        description: "Files by their path in the container: a path in the repository, or a secret"
        type: object
        additionalProperties: { anyOf: [*text, { $ref: "#/definitions/file" }] }
      before: { description: "A command that runs once before the rollout, such as a migration", anyOf: [*texts, { $ref: "#/definitions/before" }] }
      user: &user { description: "USER or UID:GID; the default is the image's", <<: *text }
      env: &env { description: Environment variables, anyOf: [*values, { type: array, items: { anyOf: [{ type: string, pattern: "=" }, *values] } }] }
      secrets: &variables { description: "Secrets by name, or by variable", anyOf: [*secrets, { type: array, items: *secrets }] }
      registry_auth: { description: Names of registry credentials, <<: *texts }
      volumes: { description: "Persistent volumes, as NAME:/PATH", anyOf: [*volume, { type: array, items: *volume }] }
      temporary: &temporary { description: "Directories that the image declares as a VOLUME, and whose data need not outlive a container", <<: *texts }
      resources: &limits { description: CPU and memory of each instance, allOf: [{ $ref: "#/definitions/limits" }] }
      shm: &shm { description: "Size of /dev/shm, as 256Mi; the default is 64Mi", type: [string, number] }
      replicas: &replicas { description: Number of instances; the default is 1, <<: *integer }
      autoscale: &autoscale { description: Let the load decide the number of instances, anyOf: [{ enum: [none, false] }, { $ref: "#/definitions/autoscale" }] }
      access_log: { description: Record each HTTP request on the hosts, type: boolean }
      spread: { description: What replicas are distributed over, enum: [zone, host] }
      health: &health { description: "A path, tcp, image, none or a mapping", anyOf: [*text, { $ref: "#/definitions/health" }] }
      update: { description: How instances are replaced, allOf: [{ $ref: "#/definitions/update" }] }
      stop: { description: How an instance is stopped, allOf: [{ $ref: "#/definitions/stop" }] }
      port: { description: The port on which the container listens, <<: *integer }
      protocol: { description: What the service speaks on its port, type: string, examples: [http, http2, grpc, tcp] }
      public: { description: Whether clients outside the cluster can reach the service, type: boolean }
      hosts: { description: "Additional public host names, wildcards and names with a path", <<: *texts }
      tls:
        description: Serve HTTPS, and redirect HTTP to it
        anyOf: [{ type: string, examples: [auto, provided, none] }, { const: false }, { $ref: "#/definitions/tls" }]
      public_port: { description: "Host port of a TCP service, from 20000 to 29999", <<: *integer }
  tls:
    title: tls
    <<: *object
    properties:
      certificate: { description: Where certificates come from, enum: [auto, provided] }
      redirect: { description: Whether HTTP is redirected to HTTPS, type: boolean }
  environment:
    title: the environment of a service
    <<: *object
    properties:
      <<: *config
      deploy: *deploy
      processes: *processes
      jobs: *jobs
      notify: *notify
      peers: *peers
      allow: *allow
      egress: *egress
      verify: *verify
      approvals: { description: Approvals that a promotion needs, anyOf: [*integer, { $ref: "#/definitions/approvals" }] }
      from: { description: Run a sandbox for each pull request, const: pull_request }
      peers_from: { description: "The environment in which a sandbox finds its peers; in a list, its own comes first", <<: *texts }
      data_from: { description: The environment from whose backups a sandbox starts, type: string }
      ttl: { description: How long a sandbox lives after its last update, <<: *duration }
      allow_tenants: { description: Other tenants whose steps may run on a sandbox's network, <<: *texts }
  egress:
    title: an egress rule
    <<: *object
    required: [to]
    properties:
      to: { description: "IPv4 addresses or networks, or internet", <<: *texts }
      ports: { description: "Ports or ranges, as in 443 or 8000-8100. The default is all", <<: *texts }
      protocol: { description: tcp or udp, type: string }
  release:
    title: release
    <<: *object
    required: [workflow]
    properties:
      workflow: { description: The workflow that builds the release, <<: *text }
      image: { description: "The image, such as ${{ steps.image.outputs.ref }}", <<: *text }
      artifacts: { description: The steps whose artifacts belong to the release, <<: *texts }
  bucket:
    title: a bucket
    <<: *object
    required: [type]
    properties:
      type: { description: Kind of resource, const: s3 }
      shared: { description: "Use one bucket with the tenant's other services in the environment that also say so", type: boolean }
  database:
    title: a database
    <<: *object
    required: [type]
    properties:
      type: { description: Kind of database, enum: [postgres, redis] }
      <<: &database
        image: { description: "The image; the default is postgres:17 or redis:7", <<: *text }
        cpu: { description: "Cores, as 2, 0.5 or 500m", type: [string, number] }
        memory: { description: "Memory, as 256Mi or 2GB", type: [string, number] }
        backup: &backup { description: "continuous, hourly, daily, weekly, a cron expression, none or a mapping; the default is daily", anyOf: [*text, { $ref: "#/definitions/backup" }] }
      environments:
        description: Settings by environment; none leaves the database out
        type: object
        additionalProperties: { anyOf: [{ enum: [none, false] }, { $ref: "#/definitions/database_environment" }] }
  database_environment:
    title: the environment of a database
    <<: *object
    properties: *database
  backup:
    title: backup
    <<: *object
    properties:
      schedule: { description: "hourly, daily, weekly or a cron expression; the default is daily", type: string }
      tz: { description: The schedule's time zone; the default is UTC, type: string }
      keep: { description: "Scheduled backups to keep; the default is 7, or 24 if hourly", <<: *integer }
      dump: { description: A command in the instance that writes the backup to standard output, <<: *texts }
      restore: { description: A command that reads the backup from standard input into an empty volume, <<: *texts }
  stack:
    title: a resource from a template
    <<: *object
    required: [type]
    properties:
      type: { description: "A type that an administrator has published, such as sqs", type: string, not: { enum: [s3, postgres, redis] } }
      params: { description: Values for the parameters that the type allows, <<: *values }
      environments: { description: Parameters by environment, type: object, additionalProperties: { $ref: "#/definitions/stack_environment" } }
  stack_environment:
    title: the environment of a resource
    <<: *object
    properties:
      params: { description: Values that replace those of the resource, <<: *values }
  limits:
    title: the resources of a service
    <<: *object
    properties:
      cpu: { description: "Cores, as 2, 0.5 or 500m", type: [string, number] }
      memory: { description: "Memory, as 256Mi or 2GB", type: [string, number] }
  before:
    title: before
    <<: *object
    properties:
      command: { description: The command, <<: *texts }
      args: { description: "Arguments for the image's entrypoint, instead of command", <<: *texts }
      user: { description: "USER or UID:GID; the default is that of deploy", <<: *text }
      volumes: { description: "Stop the old instance, and mount the service's volumes; the default is true", type: boolean }
      timeout: { description: Time limit; the default is 10m, <<: *duration }
  health:
    title: health
    <<: *object
    properties:
      http: { description: A path that answers with an accepted status, type: string, pattern: ^/ }
      tcp: { description: Check that the port accepts connections, type: boolean }
      command: { description: A command in the container that exits with 0, <<: *texts }
      image: { description: Run the command of the image's HEALTHCHECK, type: boolean }
      port: { description: The port to check; the default is the service's, <<: *integer }
      host: { description: The Host header; by default the service's names are tried, type: string }
      headers: { description: Further request headers, <<: *values }
      status: { description: "The statuses that pass, as 200, 2xx or 200-299; the default is 2xx and 3xx", <<: *texts }
      interval: { description: Time between checks, <<: *duration }
      timeout: { description: Time limit for one check, <<: *duration }
      healthy_after: { description: How long a new instance must pass without interruption, <<: *duration }
      deadline: { description: How long a new instance may take to become healthy, <<: *duration }
  update:
    title: update
    <<: *object
    properties:
      order: &order { description: Whether a new instance starts before the old one stops, enum: [start-first, stop-first, start_first, stop_first] }
      max_parallel: &parallel { description: Instances replaced concurrently, <<: *integer }
      canary: { description: New instances that serve beside the old ones first, <<: *integer }
      canary_wait: { description: How long the canaries must stay healthy, <<: *duration }
      max_error_rate: { description: "Roll back a canary with a higher share of errors, as 2%; or none", type: [string, boolean] }
      if_unknown: { description: What happens when the canary has too little traffic or its metrics are missing, enum: [rollback, continue] }
  autoscale:
    title: autoscale
    <<: *object
    properties:
      min: { description: Fewest instances; the default is 1, <<: *integer }
      max: { description: Most instances, <<: *integer }
      cpu: { description: "Target CPU use of an instance, as 70%; or none", type: [string, boolean] }
      requests: { description: Target requests per second of an instance; or none, type: [integer, string, boolean] }
      down_after: { description: How long the load must stay low before instances are removed; the default is 5m, <<: *duration }
  stop:
    title: stop
    <<: *object
    properties:
      drain: { description: Longest wait for open requests and connections, <<: *duration }
      signal: &signal { description: Stop signal; the default is the image's, <<: *text }
      grace: &grace { description: Time between the signal and SIGKILL, <<: *duration }
  process:
    title: a process
    <<: *object
    properties:
      <<: &container
        command: *command
        args: *args
        workdir: *workdir
        user: *user
        env: *env
        secrets: *variables
        files: *files
        temporary: *temporary
        resources: *limits
        shm: *shm
        stop: { description: How a container is stopped, allOf: [{ $ref: "#/definitions/process_stop" }] }
      replicas: *replicas
      health: *health
      autoscale: *autoscale
      update: { description: How instances are replaced, allOf: [{ $ref: "#/definitions/process_update" }] }
  job:
    title: a job
    <<: *object
    properties:
      <<: *container
      schedule: { description: "A cron expression, @every DURATION, or none", <<: *text }
      tz: { description: "Time zone of the schedule; the default is UTC", type: string }
      timeout: { description: Time limit of a run; the default is 1h, <<: *duration }
  process_update:
    title: the update of a process
    <<: *object
    properties: { order: *order, max_parallel: *parallel }
  process_stop:
    title: the stop of a process or job
    <<: *object
    properties: { signal: *signal, grace: *grace }
  file:
    title: a file of a container
    <<: *object
    required: [secret]
    properties:
      secret: { description: The secret that is the file's content, <<: *text }
  notification:
    title: a notification about a service
    <<: *object
    properties:
      webhook: { description: URL that receives a signed POST, type: string }
      slack: { description: A Slack channel, type: string }
      secret: { description: The secret with the signing key or the URL of the Slack webhook, <<: *text }
      events: { description: "The events to send: important, or names such as job.failed; the default is all", <<: *texts }
  volume:
    title: a volume
    <<: *object
    required: [name, path]
    properties:
      name: { description: Name of the volume, type: string }
      path: { description: Mount point in the container, type: string }
      backup: *backup
  peer:
    title: a peer
    <<: *object
    properties:
      name: { description: The name by which this service calls the peer, type: string }
      as: { description: "Another name by which this service calls the peer", type: string }
      environment: { description: "The peer's environment, if it is not this service's", type: string }
      url: { description: "Address of an external peer: http://, https:// or tcp://", type: string }
  verify:
    title: verify
    <<: *object
    properties:
      workflow: { description: The workflow to run, <<: *text }
      params: { description: Its parameters, <<: *values }
  approvals:
    title: the approvals of a service
    <<: *object
    properties:
      count: { description: Number of distinct approvers, <<: *integer }
      groups: { description: Approvers must be in one of these groups, <<: *texts }
