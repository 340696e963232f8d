on:
  push:
    branches: [main, "release/**", "!release/old"]
    tags: v*
    paths: { include: [./services/api/, "go.{mod,sum}"], exclude: ["**/*.md"] }
  pull_request: { types: [opened, ready_for_review], branches-ignore: wip/**, paths-ignore: [docs/**], forks: never }
  schedule:
    - { name: nightly, cron: "H 3 * * 1-5", timezone: Asia/Tokyo, params: { suite: full } }
    - "@weekly"
  workflow: [release, { tenant: libs, workflow: publish, states: [passed, failed] }]
  workflow_dispatch:
concurrency: { group: "${{ workflow.name }}/${{ ref.name }}", cancel-in-progress: true }
params:
  suite: { type: choice, options: [smoke, full], default: smoke }
steps: [{ run: x, image: "a:1", timeout: 1m }]
