# The JSON Schema of workflow files. Each keySet of the parser has one object here whose
# title is the keySet's `what`, and each of its keys has one line with a description.
# TestSchemaHasTheParsersKeys compares the two.
x-anchors:
  - &object { type: object, additionalProperties: false }
  - &text { type: [string, number, boolean] }
  - &texts { type: [string, number, boolean, array], items: { type: [string, number, boolean, array] } } # an item may be an alias of a list
  - &values { type: object, additionalProperties: *text }
  # A matrix or a template can supply any scalar through ${{ }}.
  - &expression { type: string, pattern: '\$\{\{' }
  - &boolean { anyOf: [{ type: boolean }, *expression] }
  - &integer { anyOf: [{ type: integer }, { type: string, pattern: '^[-+]?[0-9]+$' }, *expression] }
  - &integers { anyOf: [*integer, { type: array, items: *integer }] }
  - &duration { anyOf: [{ type: string }, { const: 0 }], examples: [90s, 20m, 1h30m, 7d] }
  - &size { type: [string, number], examples: [512Mi, 4Gi, 2GB] }
  - &globs { anyOf: [*texts, { $ref: "#/definitions/filter" }] }
  - &env { anyOf: [*values, { type: array, items: { anyOf: [{ type: string, pattern: "=" }, *values] } }] }

$schema: http://json-schema.org/draft-07/schema#
title: a workflow
description: A Slipway workflow, or a file of templates that a workflow includes
<<: *object
patternProperties: { "^x-": { description: Ignored; holds YAML anchors } }
properties:
  version: &version { description: Format version, enum: [1, "1"] }
  name: { description: Workflow name; the default is the file name, <<: *text }
  description: &description { description: One-line description, <<: *text }
  "on":
    description: The events that start a run
    anyOf: [{ type: [string, array], items: { type: string } }, { $ref: "#/definitions/on" }]
  concurrency: { description: Limits how many runs of a group are active, anyOf: [*text, { $ref: "#/definitions/concurrency" }] }
  params: &params { description: Typed parameters by name, type: object, additionalProperties: { $ref: "#/definitions/parameter" } }
  environments:
    description: Parameters and skipped steps by environment
    anyOf: [*texts, { type: object, additionalProperties: { anyOf: [{ type: "null" }, { $ref: "#/definitions/environment" }] } }]
  env: { description: Environment variables of every step, <<: *env }
  timeout: { description: Time limit for the run, <<: *duration }
  queue_timeout: &queue_timeout { description: How long a step may wait for an agent, <<: *duration }
  fail_fast: { description: Cancel the steps that have not started after the first failure, <<: *boolean }
  skip_if_passed: { description: Let every step that qualifies reuse the result of an earlier run with the same inputs, <<: *boolean }
  tool_cache: &tool_cache
    description: Build tools whose caches all hosts share
    anyOf: [&tool { anyOf: [enum: [bazel, go, gradle, nx, sccache, turbo], *expression] }, { type: array, items: *tool }]
  workspace: &workspace
    description: "What a step starts with: a checkout, what earlier steps have left, or also what it built in an earlier run"
    anyOf: [enum: [fresh, continue, incremental], *expression]
  incremental_paths: &incremental_paths
    description: The files whose change keeps a build incremental, as globs from the repository's root
    <<: *globs
  priority: &priority { description: "Order in the tenant's queue, from -100 to 100", <<: *integer }
  checkout: &checkout { description: Workspace contents; false leaves it empty, anyOf: [*boolean, { $ref: "#/definitions/checkout" }] }
  secrets: &secrets { description: "Secrets by name, or by variable", anyOf: [{ $ref: "#/definitions/secrets" }, { type: array, items: { $ref: "#/definitions/secrets" } }] }
  id_tokens: &id_tokens
    description: OIDC ID tokens, as a list or by variable
    anyOf:
      - { type: array, items: { $ref: "#/definitions/idToken" } }
      - { $ref: "#/definitions/idToken" }
      - { type: object, additionalProperties: { anyOf: [*text, { $ref: "#/definitions/idToken" }] } }
  registry_auth: &registry_auth { description: Names of registry credentials, <<: *texts }
  services: &services
    description: Containers that run beside the step, such as databases
    anyOf:
      - { $ref: "#/definitions/stepServiceOrImage" }
      - { type: array, items: { $ref: "#/definitions/stepServiceOrImage" } }
      - { type: object, additionalProperties: { $ref: "#/definitions/stepServiceOrImage" } }
  include: &include
    description: Files of templates
    anyOf: [{ type: string }, { $ref: "#/definitions/include" }, { type: array, items: { anyOf: [{ type: string }, { $ref: "#/definitions/include" }] } }]
  templates: &templates { description: Step templates by name, type: object, additionalProperties: { $ref: "#/definitions/template" } }
  defaults: { description: Default values for the keys of steps, allOf: [{ $ref: "#/definitions/defaults" }] }
  steps: { description: "The steps, which run in series unless they set needs", type: array, minItems: 1, items: { $ref: "#/definitions/step" } }
  finally: { description: Steps that run after all others regardless of their outcome, type: array, items: { $ref: "#/definitions/step" } }
  notify: { description: Webhooks and Slack messages, anyOf: [{ $ref: "#/definitions/notification" }, { type: array, items: { $ref: "#/definitions/notification" } }] }

definitions:
  defaults:
    title: defaults
    <<: *object
    properties: &inheritable
      image: { description: Container image, <<: *text }
      pull: &pull { description: "Which image a tag means: the digest that the run has resolved (if-not-present), the newest (always), or that of the host (never)", anyOf: [enum: [if-not-present, always, never], *expression] }
      executor: { description: Run in a container or as a process of the host, anyOf: [enum: [docker, process], *expression] }
      shell: { description: "The program that reads run; the default is bash, or else sh, with -e and pipefail", <<: *texts }
      workdir: { description: Directory below the workspace in which the step starts, <<: *text }
      queue: { description: Agent queue, <<: *text }
      tags: { description: Tags that the agent must have, <<: *values }
      resources: { description: "CPU, memory, disk and process limits", allOf: [{ $ref: "#/definitions/resources" }] }
      timeout: { description: "Time limit for one attempt; the default is 6h, and 0 means none", <<: *duration }
      queue_timeout: *queue_timeout
      cancel: { description: How the step is stopped, allOf: [{ $ref: "#/definitions/cancel" }] }
      retry:
        description: "A number of retries, or rules; [] disables all retries"
        anyOf: [*integer, { const: false }, { $ref: "#/definitions/retry" }, { type: array, items: { $ref: "#/definitions/retry" } }]
      docker: { description: Access to a Docker engine, anyOf: [enum: [none, private, host, raw], *expression] }
      network: { description: The container's network, anyOf: [enum: [bridge, none], *expression] }
      completion: { description: What finishes the step, anyOf: [enum: [auto, exit, report], *expression] }
      s3: { description: Provide S3 credentials for LOG_PATH, <<: *boolean }
      on_disconnect: { description: What happens when the agent cannot reach a coordinator, anyOf: [enum: [keep, stop], *expression] }
      lost_after: { description: How long the agent may be silent before the attempt is lost, <<: *duration }
      secrets: *secrets
      id_tokens: *id_tokens
      registry_auth: *registry_auth
      services: *services
      priority: *priority
      if_changed: { description: Skip the step unless a changed file matches these globs, <<: *globs }
      cache: { description: Directories kept between runs, anyOf: [{ $ref: "#/definitions/cache" }, { type: array, items: { $ref: "#/definitions/cache" } }] }
      before: { description: "Commands ahead of run, in the same shell", type: [string, number, boolean, array] }
      after: { description: "Commands in a new shell, also after a failure, a timeout or a cancellation", type: [string, number, boolean, array] }
      user: { description: "The container's user, as USER or USER:GROUP", type: [string, integer] }
      silence_timeout: { description: Stop the step if it prints nothing for so long, <<: *duration }
      status: { description: Report a commit status for the step, <<: *boolean }
      manual_retry: { description: Whether users may retry the step, anyOf: [*boolean, { $ref: "#/definitions/manualRetry" }] }

  step:
    title: a step
    <<: *object
    properties:
      <<: *inheritable
      id: { description: Identifier for needs and references, <<: *text }
      name: { description: Display name, <<: *text }
      needs: { description: "Steps and groups to wait for; [] starts immediately", anyOf: [*text, { type: array, items: { anyOf: [*texts, { $ref: "#/definitions/need" }] } }] }
      inputs: { description: Steps and groups whose artifacts appear in the workspace, <<: *texts }
      if: { description: Condition; the step is skipped if it is false, <<: *text }
      sources: { description: "The only files of the repository that the workspace has, as globs from its root", <<: *globs }
      skip_if_passed: { description: Reuse the result of an earlier run with the same inputs, <<: *boolean }
      tool_cache: *tool_cache
      workspace: *workspace
      incremental_paths: *incremental_paths
      skip_with: { description: "Skip the step if one of these steps or groups is skipped; an empty list lets it run after a skipped block", <<: *texts }
      skip: { description: Skip the step and show this reason, <<: *text }
      run: { description: Script or list of commands; never templated, type: [string, number, boolean, array] }
      command: { description: Arguments to execute without a shell, type: array, items: *text }
      env: { description: Environment variables, <<: *env }
      soft_fail: { description: Failures that do not fail the run, anyOf: [*boolean, { $ref: "#/definitions/softFail" }] }
      outputs: { description: Values that later steps may read, anyOf: [*texts, *values] }
      artifacts:
        description: Files to keep
        anyOf: [*text, { $ref: "#/definitions/artifact" }, { type: array, items: { anyOf: [*text, { $ref: "#/definitions/artifact" }] } }]
      tests: { description: JUnit reports, anyOf: [*texts, { $ref: "#/definitions/tests" }] }
      annotations: { description: Lint findings and notes, allOf: [{ $ref: "#/definitions/annotations" }] }
      checkout: *checkout
      runs_in: { description: "Run on the environment's hosts, with the network and configuration of a deployed service", anyOf: [const: environment, *expression] }
      service: { description: The service for runs_in, <<: *text }
      sandbox: { description: "The sandbox for runs_in, such as pr-12", <<: *text }
      matrix: { description: Run the step once for each combination of values, anyOf: [{ type: array }, { $ref: "#/definitions/matrix" }] }
      shards: { description: Run this many copies with SHARD_INDEX and SHARD_COUNT, <<: *integer }
      uses: { description: The template that supplies the step's keys, type: string }
      with: { description: Values for the template's parameters, <<: *values }
      build: { description: Build an image from this directory and push it, anyOf: [*text, { $ref: "#/definitions/build" }] }
      block: { description: Wait for an approval, anyOf: [*text, { $ref: "#/definitions/block" }] }
      deploy: { description: Deploy the service to an environment, anyOf: [*text, { $ref: "#/definitions/deploy" }] }
      trigger: { description: Start a run of another workflow, anyOf: [*text, { $ref: "#/definitions/trigger" }] }

  need:
    title: a need
    <<: *object
    required: [step]
    properties:
      step: { description: The step or group to wait for, <<: *text }
      allow_failure: { description: Start whatever its result is, <<: *boolean }

  upload:
    title: an upload
    <<: *object
    properties:
      defaults: { description: Default values for the uploaded steps, allOf: [{ $ref: "#/definitions/defaults" }] }
      steps: { description: The steps that `slipway step upload` adds, type: array, items: { $ref: "#/definitions/step" } }

  parameter:
    title: a parameter
    <<: *object
    properties: &parameter
      type: { description: "The default is choice if there are options, else string", enum: [string, integer, number, boolean, choice] }
      description: *description
      default: { description: Value if none is given; without it the parameter is required, <<: *text }
      options: { description: Allowed values of a choice, type: array, items: *text }
      min: { description: Lowest value, type: number }
      max: { description: Highest value, type: number }
      min_length: { description: Fewest characters, <<: *integer }
      max_length: { description: Most characters, <<: *integer }
      pattern: { description: Regular expression that the entire string must match, <<: *text }

  environment:
    title: an environment
    <<: *object
    properties:
      params: { description: Values that replace the parameters' defaults, <<: *values }
      skip: { description: Steps and groups to leave out, <<: *texts }

  matrix:
    title: a matrix
    type: object
    additionalProperties: { description: The values of an axis, <<: *texts }
    properties:
      axes: { description: The values of each axis, type: object, additionalProperties: *texts }
      include: { description: "Values to add to matching combinations, or further combinations", anyOf: &combinations [*values, { type: array, items: *values }] }
      exclude: { description: Combinations to remove, anyOf: *combinations }
      max_parallel: &max_parallel { description: How many of the steps may be queued or running, <<: *integer }
      max-parallel: *max_parallel
      fail_fast: &matrix_fail_fast { description: "Cancel the other combinations, also running ones, when one fails", <<: *boolean }
      fail-fast: *matrix_fail_fast

  template:
    title: a template
    <<: *object
    required: [step]
    properties:
      description: *description
      params: *params
      step: { description: "The step; it reads parameters as with.NAME and $WITH_NAME", allOf: [{ $ref: "#/definitions/step" }] }

  include:
    title: an include
    <<: *object
    required: [file]
    properties:
      repo: { description: "Another repository, such as github.com/acme/ci", type: string }
      ref: { description: A tag or a full commit ID of that repository, <<: *text }
      file: { description: Path of the file, type: string }

  includedFile:
    title: an included file
    <<: *object
    patternProperties: { "^x-": {} }
    properties: { version: *version, description: *description, include: *include, templates: *templates }

  resources:
    title: resources
    <<: *object
    properties:
      cpu: &cpu { description: "Cores: 2, 0.5 or 500m", type: [string, number] }
      memory: &memory { description: Memory limit, <<: *size }
      disk: { description: Disk space, <<: *size }
      pids: { description: Number of processes, <<: *integer }

  stepServiceOrImage: { anyOf: [{ type: string }, { $ref: "#/definitions/stepService" }] }
  stepService:
    title: a step's service
    <<: *object
    required: [image]
    properties:
      id: { description: Host name; the default is the image's name, <<: *text }
      if: { description: Condition; the service does not start if it is false, <<: *text }
      image: { description: Container image, <<: *text }
      pull: *pull
      entrypoint: { description: Replaces the image's entry point and command, <<: *texts }
      command: { description: Replaces the image's command, <<: *texts }
      env: { description: Environment variables, <<: *env }
      secrets: *secrets
      resources: { description: CPU and memory limits, title: the resources of a step's service, <<: *object, properties: { cpu: *cpu, memory: *memory } }
      ports:
        description: "TCP ports that also answer on the step's localhost: PORT or LOCAL:CONTAINER"
        anyOf: [{ type: [integer, string] }, { type: array, items: { type: [integer, string] } }]
      ready:
        description: When the service can be used
        title: ready
        <<: *object
        properties:
          cmd: { description: Command in the service's container that exits with 0, <<: *texts }
          tcp: { description: Port that accepts connections, <<: *integer }
          timeout: { description: How long to wait; the default is 1m, <<: *duration }

  cancel:
    title: cancel
    <<: *object
    properties:
      signal: { description: The signal that asks the step to stop, type: [string, integer] }
      grace: { description: Time until the step is killed, <<: *duration }

  retry:
    title: a retry rule
    <<: *object
    properties:
      "on": { description: "Failure reasons, such as exit_code, oom or agent_lost", <<: *texts }
      exit_codes: &exit_codes { description: Exit codes from 1 to 255, <<: *integers }
      limit: { description: Additional attempts, <<: *integer }
      backoff: { description: Delay before the next attempt, anyOf: [*duration, { $ref: "#/definitions/backoff" }] }
      agent: { description: Whether to prefer another agent, anyOf: [enum: [different, any], *expression] }
      resources: { description: Resources for the next attempt, title: the resources of a retry rule, <<: *object, properties: { cpu: *cpu, memory: *memory } }

  backoff:
    title: backoff
    <<: *object
    properties:
      initial: { description: First delay, <<: *duration }
      factor: { description: Multiplier for each further delay, anyOf: [{ type: number }, *expression] }
      max: { description: Longest delay, <<: *duration }

  softFail: { title: soft_fail, <<: *object, properties: { exit_codes: *exit_codes } }

  manualRetry:
    title: manual_retry
    <<: *object
    properties:
      allowed: { description: Whether users may retry the step after it has run, <<: *boolean }
      reason: { description: Shown when a retry is refused, <<: *text }

  artifact:
    title: an artifact
    <<: *object
    required: [paths]
    properties:
      paths: { description: Globs relative to the workspace, <<: *texts }
      name: { description: Directory prefix of the stored paths, <<: *text }
      when: { description: The outcomes for which files are kept, anyOf: [enum: [passed, failed, always], *expression] }
      expire: { description: How long the files are kept after their upload, <<: *duration }

  tests:
    title: tests
    <<: *object
    properties:
      junit: { description: Globs of JUnit XML files, <<: *texts }
      missing: { description: "What a shard does if a test of its share has no result; by default, it fails", anyOf: [enum: [warn, fail], *expression] }

  annotations:
    title: annotations
    <<: *object
    properties:
      checkstyle: { description: Globs of Checkstyle XML files, <<: *texts }
      markdown: { description: Globs of Markdown notes, <<: *texts }
      text: { description: Globs of plain text notes, <<: *texts }

  notification:
    title: a notification
    <<: *object
    properties:
      webhook: { description: URL that receives a signed POST, type: string }
      slack: { description: Name of a Slack channel, type: string }
      secret: { description: The secret with the signing key or the Slack URL, <<: *text }
      events: { description: "Any of run.started, run.blocked, run.finished (the default), step.failed and step.finished", <<: *texts }
      if: { description: Condition for sending, <<: *text }

  cache:
    title: a cache
    <<: *object
    required: [path, key]
    properties:
      path: { description: "One or more directories: absolute, below ~/, or relative to the workspace", <<: *texts }
      key: { description: "Cache name; it can use hash('GLOB')", <<: *text }
      restore: { description: Key prefixes to start from if the key does not exist, <<: *texts }
      scope: { description: Who shares the cache, anyOf: [enum: [tenant, workflow, step], *expression] }
      mode: { description: "snapshot, the default, gives each step its own copy, exclusive adds a lock on each host, and shared gives a host's steps one directory", anyOf: [enum: [snapshot, exclusive, shared], *expression] }
      max_size: { description: Size limit, <<: *size }
      ttl: { description: Idle time after which the cache may be deleted, <<: *duration }
      remote: { description: Keep a copy in the bucket for other hosts, <<: *boolean }

  checkout:
    title: checkout
    <<: *object
    properties:
      depth: { description: Commits of history; 0 is all, <<: *integer }
      submodules: { description: Check out submodules recursively, anyOf: [*boolean, { const: recursive }] }
      lfs: { description: "false leaves Git LFS pointers; true also gives the LFS server the tenant's and the host's other logins", <<: *boolean }
      path: { description: Target directory in the workspace, <<: *text }

  secrets: { anyOf: [*text, { type: object, additionalProperties: { anyOf: [*text, { type: "null" }, { $ref: "#/definitions/secret" }] } }] }
  secret:
    title: a secret
    <<: *object
    properties:
      name: { description: Name of the secret; the default is the variable, <<: *text }
      optional: { description: Leave the variable unset if the run cannot have the secret, <<: *boolean }
      file: &file { description: Put the value in a file and its path in the variable, <<: *boolean }

  idToken:
    title: an ID token
    <<: *object
    properties:
      env: { description: The variable that holds the token, type: string }
      audience: { description: The token's aud claim, <<: *text }
      ttl: { description: Lifetime from 1m to 12h, <<: *duration }
      subject: { description: What the sub claim names; the default is repository, enum: [repository, workflow] }
      file: *file

  block:
    title: block
    <<: *object
    properties:
      prompt: { description: The question that approvers see, <<: *text }
      fields:
        description: Typed values that an approver enters
        anyOf: [{ type: array, items: { $ref: "#/definitions/field" } }, { type: object, additionalProperties: { $ref: "#/definitions/field" } }]
      allow: { description: Who may approve, anyOf: [*texts, { $ref: "#/definitions/allow" }] }
      timeout: { description: How long to wait for the approval, <<: *duration }

  field:
    title: a field
    <<: *object
    properties:
      <<: *parameter
      key: { description: Name of the field and of its output, type: string }
      required: { description: Whether the field needs a value, <<: *boolean }

  allow:
    title: allow
    <<: *object
    properties:
      teams: { description: Teams whose members may approve, <<: *texts }
      users: { description: Users who may approve, <<: *texts }
      min: { description: Number of approvals, <<: *integer }
      not_author: { description: Refuse an approval by the run's author, <<: *boolean }

  build:
    title: build
    <<: *object
    properties:
      context: { description: Directory in the workspace; the default is ., <<: *text }
      dockerfile: { description: Path relative to the context; the default is Dockerfile, <<: *text }
      target: { description: The stage to build; the default is the last, <<: *text }
      args: { description: Values for ARG, <<: *env }
      secrets: { description: "Secrets that RUN --mount=type=secret can read", <<: *texts }
      push: { description: "Repositories that also receive the image, with an optional tag", <<: *texts }
      name: { description: Repository in the cluster's registry; the default is the step's id, <<: *text }
      platforms: { description: "Platforms to build natively and combine into one index: linux/amd64, linux/arm64", <<: *texts }

  deploy:
    title: a deploy step
    <<: *object
    required: [environment]
    properties:
      environment: { description: The environment to deploy to, <<: *text }
      image: { description: The image; by default release.image of the service file, <<: *text }
      file: { description: The service file; by default .slipway/service.yaml, <<: *text }

  trigger:
    title: trigger
    <<: *object
    required: [workflow]
    properties:
      workflow: { description: The workflow to start, <<: *text }
      tenant: { description: The tenant that owns the workflow, <<: *text }
      repo: { description: The linked repository that has the workflow, <<: *text }
      ref: { description: "The branch, tag or commit to run; by default the run's commit, or another repository's default branch", <<: *text }
      params: { description: Parameters of the new run, <<: *values }
      wait: { description: Wait for the run and take its outcome, <<: *boolean }
      pass_through: { description: Whether a cancellation reaches the new run, <<: *text }

  "on":
    title: "on"
    <<: *object
    properties:
      push: { description: A branch moves, anyOf: [*texts, { type: "null" }, { $ref: "#/definitions/push" }] }
      pull_request: { description: A pull request opens or changes, anyOf: [*texts, { type: "null" }, { $ref: "#/definitions/pullRequest" }] }
      tag: { description: A tag is pushed, anyOf: [*texts, { type: "null" }, { $ref: "#/definitions/tag" }] }
      schedule:
        description: Cron schedules on the default branch
        anyOf: [*text, { $ref: "#/definitions/schedule" }, { type: array, items: { anyOf: [*text, { $ref: "#/definitions/schedule" }] } }]
      workflow:
        description: A run of another workflow finishes
        anyOf: [*text, { $ref: "#/definitions/upstream" }, { type: array, items: { anyOf: [*text, { $ref: "#/definitions/upstream" }] } }]
      dispatch: { description: "Allow runs from the CLI, the API and the UI", type: [boolean, "null"] }
      workflow_dispatch: { description: "The same as dispatch: true", type: [object, "null"], maxProperties: 0 }
      environment: { description: The environment of every event that names none, <<: *text }

  push:
    title: push
    <<: *object
    properties:
      branches: { description: Globs of branch names, <<: *globs }
      branches-ignore: &branches-ignore { description: Globs of branch names to exclude, <<: *texts }
      tags: { description: Globs of tag names, <<: *globs }
      tags-ignore: { description: Globs of tag names to exclude, <<: *texts }
      paths: &paths { description: Run only if a changed file matches, <<: *globs }
      paths-ignore: &paths-ignore { description: Globs of changed files to disregard, <<: *texts }
      environment: &environment { description: The environment of the runs that this event starts, <<: *text }

  pullRequest:
    title: pull_request
    <<: *object
    properties:
      types: { description: "opened, synchronize, reopened or ready_for_review", <<: *texts }
      branches: { description: Globs of base branch names, <<: *globs }
      branches-ignore: *branches-ignore
      paths: *paths
      paths-ignore: *paths-ignore
      forks: { description: Whether forks run after an approval, enum: [approve, never] }
      environment: *environment

  tag:
    title: tag
    <<: *object
    properties:
      patterns: { description: Globs of tag names, <<: *globs }
      environment: *environment

  filter:
    title: a filter
    <<: *object
    properties:
      include: { description: Globs to match, <<: *texts }
      exclude: { description: Globs to exclude, <<: *texts }

  schedule:
    title: a schedule
    <<: *object
    required: [cron]
    properties:
      name: { description: Name of the schedule, <<: *text }
      cron: { description: Five cron fields; H spreads runs over the range, type: string }
      timezone: { description: IANA time zone; the default is UTC, type: string }
      params: { description: Parameters of the run, <<: *values }
      environment: *environment

  upstream:
    title: an upstream workflow
    <<: *object
    required: [workflow]
    properties:
      tenant: { description: The tenant that owns the workflow, <<: *text }
      repo: { description: The repository that has the workflow, <<: *text }
      path: { description: The linked directory that has the workflow, <<: *text }
      workflow: { description: Name of the workflow, <<: *text }
      states: { description: The outcomes that start a run; the default is passed, <<: *texts }

  concurrency:
    title: concurrency
    <<: *object
    required: [group]
    properties:
      group: { description: Name of the group, <<: *text }
      limit: { description: Active runs of the group, <<: *integer }
      on_conflict: { description: What a new run does when the group is full, enum: [queue, cancel_queued, cancel_running, reject] }
      cancel-in-progress: { description: "The same as on_conflict: cancel_running", type: boolean }
