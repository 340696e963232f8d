on:
  environment: beta
  pull_request: { types: [labeled] }
concurrency: { group: "org:x" }
priority: 3
include: []
environments: {}
notify: []
skip_if_passed: true
defaults: { image: "golang:1.26", timeout: 5m, matrix: {}, exclusive: true }
steps:
  - id: a
    run: x
    matrix: { axes: {} }
    shards: 3
    services: []
    secrets: {}
    tests: {}
    annotations: {}
    if_changed: []
    affinity: {}
    exclusive: true
    environment: staging
    manual_retry: {}
  - { id: b, block: {} }
  - { id: c, trigger: {} }
  - { id: d, uses: x, with: {}, id_tokens: [], registry_auth: [] }
  - { id: f, run: x, needs: [{ step: a, on: failure }] }
  - { id: g, run: x, if: 'matrix.go == "1" && environment.name == "x" && pr.title == ""' }
