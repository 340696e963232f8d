on:
  pull_request: { types: [labeled] }
concurrency: { group: "org:x" }
priority: 3
fail_fast: true
defaults: { image: "golang:1.26", timeout: 5m, exclusive: true }
steps:
  - id: a
    run: x
    secrets: {}
    affinity: {}
    exclusive: true
    environment: staging
    manual_retry: {}
  - { id: b, block: {} }
  - { id: c, trigger: {} }
  - { id: f, run: x, needs: [{ step: a, on: failure }] }
  - { id: g, run: x, if: 'pr.title == ""' }
