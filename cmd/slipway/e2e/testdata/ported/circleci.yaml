# A status for each job, no_output_timeout, and a command with when: always.
on: pull_request
timeout: 10m
defaults:
  image: slipway-test/busybox
  status: true
  after: ['echo "collected after $SLIPWAY_EXIT_CODE"']
steps:
  - id: hang
    matrix: { executor: [docker, process] }
    executor: ${{ matrix.executor }}
    silence_timeout: 3s
    run: sleep 600
  - { id: deploy, run: echo deployed }
