version: 1
name: smoke
description: Check from inside an environment that hello serves the commit that was released

params:
  release_image: { type: string, description: Set by the promotion }

steps:
  - id: probe
    runs_in: environment
    image: "${{ params.release_image }}"
    command: [/hello, probe, "http://hello"]
    checkout: false
    timeout: 1m
