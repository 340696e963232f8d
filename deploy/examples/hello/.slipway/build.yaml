version: 1
name: build
description: Build, test and package the hello service

on: [push, pull_request]

params:
  executor: { type: choice, options: [docker, process], default: docker, description: How the steps run }
  image: { type: string, default: "slipway-demo/go:latest", description: Image with Go and a Docker client }
  registry: { type: string, default: "", description: "HOST:PORT to push the image to; empty skips the image" }
  tests: { type: string, default: ".", description: Regular expression that selects the tests }
  signoff: { type: choice, options: [given, missing], default: given, description: Whether the release is signed off }

timeout: 15m
fail_fast: true

defaults:
  image: "${{ params.image }}"
  executor: "${{ params.executor }}"
  pull: if-not-present
  resources: { memory: 1Gi }

steps:
  - id: build
    run: |
      . .slipway/env.sh
      echo "compiling hello $VERSION; with an empty cache this includes Go's standard library"
      build_hello
      out/hello version
      echo "sha256=$(sha256sum out/hello | cut -d' ' -f1)" >> "$SLIPWAY_REPORT_DIR/outputs"
    cache: &go
      - { path: .cache/go, key: go-build, mode: shared }
    outputs: [sha256]
    artifacts:
      - { name: hello, paths: [out/hello] }

  - id: test
    needs: [build]
    run: |
      . .slipway/env.sh
      go test -v -vet=off -run "$PARAM_TESTS" ./...
    cache: *go

  - id: image
    name: build and push the image
    needs: [build]
    if: params.executor == "docker" && params.registry != ""
    docker: raw
    run: |
      . .slipway/env.sh
      build_hello # each step has its own workspace; the cache makes this quick
      echo "$STEP_BUILD_SHA256  out/hello" | sha256sum -c
      tag=$PARAM_REGISTRY/hello:$VERSION
      docker build -q -t "$tag" .
      docker push -q "$tag"
      ref=$(docker image inspect -f '{{range .RepoDigests}}{{println .}}{{end}}' "$tag" | grep "^$PARAM_REGISTRY/hello@" | head -n 1)
      docker image rm "$tag" > /dev/null
      echo "ref=$ref" >> "$SLIPWAY_REPORT_DIR/outputs"
    cache: *go
    outputs: [ref]

  - id: smoke
    name: run the pushed image
    needs: [image]
    if: params.executor == "docker" && params.registry != ""
    image: "${{ steps.image.outputs.ref }}"
    pull: always
    command: [/hello, version]
    checkout: false

  - id: signoff
    needs: [test, smoke]
    run: |
      if [ "$PARAM_SIGNOFF" != given ]; then
        echo "this build is not signed off: run with --param signoff=given, or skip this step with a reason" >&2
        exit 1
      fi
    checkout: false

  - id: release
    name: package the release
    needs: [build, image, signoff]
    run: |
      . .slipway/env.sh
      build_hello
      printf 'commit %s\nbinary sha256:%s\nimage %s\n' "$SLIPWAY_SHA" "$STEP_BUILD_SHA256" "${STEP_IMAGE_REF:-none}" | tee out/release.txt
      tar -czf out/hello.tar.gz -C out hello release.txt
    cache: *go
    artifacts:
      - { name: release, paths: [out/hello.tar.gz] }
