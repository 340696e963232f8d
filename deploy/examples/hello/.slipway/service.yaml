service: hello
release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
deploy:
  port: 8080
  replicas: 2
  health: { http: /healthz, interval: 500ms, healthy_after: 500ms }
  resources: { memory: 64Mi }
verify: { workflow: smoke }
environments:
  dev: { verify: none } # `slipway up` builds a directory, which has no version to verify
  prod: { approvals: { count: 1 } }
pipeline: [beta, prod]
