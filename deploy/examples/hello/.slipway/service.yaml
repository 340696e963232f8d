service: hello
release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
deploy:
  port: 8080
  replicas: 2
  health: { http: /healthz, interval: 500ms, healthy_after: 1s }
  resources: { memory: 64Mi }
