# TypeScript bindings of the public API. `make ui` regenerates them.
version: v2
clean: true
inputs:
  - directory: ../../../proto
    paths:
      - ../../../proto/slipway/v1/actions.proto
      - ../../../proto/slipway/v1/api.proto
      - ../../../proto/slipway/v1/approvals.proto
      - ../../../proto/slipway/v1/audit.proto
      - ../../../proto/slipway/v1/badges.proto
      - ../../../proto/slipway/v1/certificates.proto
      - ../../../proto/slipway/v1/cluster.proto
      - ../../../proto/slipway/v1/console.proto
      - ../../../proto/slipway/v1/deploy.proto
      - ../../../proto/slipway/v1/fleet.proto
      - ../../../proto/slipway/v1/hosting.proto
      - ../../../proto/slipway/v1/imagemirror.proto
      - ../../../proto/slipway/v1/images.proto
      - ../../../proto/slipway/v1/merge.proto
      - ../../../proto/slipway/v1/metrics.proto
      - ../../../proto/slipway/v1/notifications.proto
      - ../../../proto/slipway/v1/overview.proto
      - ../../../proto/slipway/v1/policy.proto
      - ../../../proto/slipway/v1/preview.proto
      - ../../../proto/slipway/v1/processes.proto
      - ../../../proto/slipway/v1/promotions.proto
      - ../../../proto/slipway/v1/releases.proto
      - ../../../proto/slipway/v1/removal.proto
      - ../../../proto/slipway/v1/repos.proto
      - ../../../proto/slipway/v1/resources.proto
      - ../../../proto/slipway/v1/results.proto
      - ../../../proto/slipway/v1/sandboxes.proto
      - ../../../proto/slipway/v1/search.proto
      - ../../../proto/slipway/v1/secrets.proto
      - ../../../proto/slipway/v1/selfservice.proto
      - ../../../proto/slipway/v1/servicemap.proto
      - ../../../proto/slipway/v1/setup.proto
      - ../../../proto/slipway/v1/signin.proto
      - ../../../proto/slipway/v1/steplogs.proto
      - ../../../proto/slipway/v1/usage.proto
      - ../../../proto/slipway/v1/variables.proto
      - ../../../proto/slipway/v1/ownership.proto
      - ../../../proto/slipway/v1/views.proto
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: src/gen
    include_imports: true
    opt: [target=ts]
