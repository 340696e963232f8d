service: shop
build: .
deploy:
  port: 8080
  args: [web]
  before: [/shop, migrate]
  replicas: 2
  health: { http: /healthz, interval: 500ms, healthy_after: 500ms }
  resources: { memory: 64Mi }
processes:
  worker: { args: [work], health: { healthy_after: 1s } }
jobs:
  cleanup: { schedule: "0 3 * * *", args: [cleanup] }
resources:
  db: { type: postgres, cpu: 1, memory: 512Mi, backup: daily }
