on:
  push: { branch: main, branches: [refs/heads/main, "[x"], paths: [] }
  pull_request: { forks: run, types: [synchronized] }
  tag: false
  schedule:
    - { cron: "61 * * * *", timezone: Mars/Olympus, params: { count: many, size: 1 } }
    - { name: nightly }
  workflow: { workflow: release, states: [running] }
concurrency: { group: "${{ ref.nam }}", limit: 0, on_conflict: cancel }
params:
  count: { type: integer }
steps: [{ run: x, image: "a:1", timeout: 1m }]
