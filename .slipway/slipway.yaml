# Slipway builds itself with this file: `make demo-self` runs it on the commit that is
# checked out, in a fleet of its own. By hand: slipway run slipway --follow
version: 1
name: slipway
description: Build, vet, test and package Slipway, then run the very image that was pushed

on:
  dispatch: true

params:
  executor: { type: choice, options: [docker, process], default: docker, description: How steps run }
  image: { type: string, default: "slipway-demo/go:latest", description: "Image with Go, git and a docker client" }
  registry: { type: string, default: "", description: "host:port that images are pushed to; empty leaves them out" }
  packages: { type: string, default: "./...", description: What is vetted and tested }
  signoff: { type: choice, options: [given, missing], default: given, description: Whether a person has signed the build off }

env:
  CGO_ENABLED: "0"

timeout: 40m
queue_timeout: 10m
fail_fast: true

defaults:
  image: "${{ params.image }}"
  executor: "${{ params.executor }}"
  pull: if-not-present
  timeout: 15m
  # No cpu: compiling takes every core it is given, and one is enough for it.
  resources: { memory: 3Gi, pids: 4096 }

steps:
  - id: build
    name: static build
    run: |
      . .slipway/env.sh
      slipway_build out
      out/slipway version
      (cd out && sha256sum slipway slipway-init > SHA256SUMS)
    # Go checks the modules in its cache, so one key serves every commit.
    cache: &go
      - { path: .cache/mod, key: go-mod, scope: tenant, mode: shared, remote: true }
    tool_cache: [go]
    # The checksum differs for every commit. As an output, it would be an input of vet and test.
    artifacts:
      - { name: slipway, paths: [out/slipway, out/SHA256SUMS] }

  - id: vet
    needs: [build]
    skip_if_passed: true # without sources: the binary embeds the docs
    run: |
      . .slipway/env.sh
      go vet $PARAM_PACKAGES
    cache: *go
    tool_cache: [go]

  - id: test
    name: go test -short
    needs: [build]
    skip_if_passed: true # without sources: tests check the docs too
    run: |
      . .slipway/env.sh
      go test -short -vet=off $PARAM_PACKAGES
    cache: *go
    tool_cache: [go]
    retry:
      - { on: [agent_lost, agent_shutdown, infra], limit: 1 }

  - id: image
    name: docker build and push
    needs: [build]
    inputs: [build]
    if: params.executor == "docker" && params.registry != ""
    docker: raw
    run: |
      . .slipway/env.sh
      rm out/slipway
      slipway_build out
      # Built again elsewhere, it must be the same to the byte.
      if ! (cd out && sha256sum -c SHA256SUMS); then
        echo "the build is not reproducible: its checksums differ from those of step build" >&2
        exit 1
      fi
      printf 'FROM scratch\nCOPY slipway /slipway\nENTRYPOINT ["/slipway"]\nCMD ["version"]\n' > out/Dockerfile
      tag=$PARAM_REGISTRY/slipway:$(echo "$SLIPWAY_SHA" | cut -c1-12)
      docker build -q -t "$tag" out
      docker push "$tag"
      digests=$(docker image inspect -f '{{range .RepoDigests}}{{println .}}{{end}}' "$tag")
      ref=$(echo "$digests" | grep -m 1 "^$PARAM_REGISTRY/slipway@")
      docker image rm "$tag" > /dev/null
      echo "pushed $ref"
      echo "ref=$ref" >> "$SLIPWAY_REPORT_DIR/outputs"
      echo "digest=${ref#*@}" >> "$SLIPWAY_REPORT_DIR/outputs"
    cache: *go
    tool_cache: [go]
    outputs: { ref: ref, digest: digest }

  - id: smoke
    name: run that digest as a step
    needs: [image]
    if: params.executor == "docker" && params.registry != ""
    image: "${{ steps.image.outputs.ref }}"
    pull: always
    # The fleet itself pulls the digest; there is no shell in this image.
    command: [/slipway, version]
    checkout: false

  - id: verify
    name: check that digest
    needs: [image]
    if: params.executor == "docker" && params.registry != ""
    docker: raw
    resources: { cpu: 0.5, memory: 256Mi }
    run: |
      docker pull -q "$PARAM_REGISTRY/slipway@$STEP_IMAGE_DIGEST"
      said=$(docker run --rm --label "io.slipway.attempt=$SLIPWAY_ATTEMPT_ID" "$PARAM_REGISTRY/slipway@$STEP_IMAGE_DIGEST" version)
      echo "$said"
      case $said in
        *"$(echo "$SLIPWAY_SHA" | cut -c1-12)"*) echo "it is the build of $SLIPWAY_SHA" ;;
        *) echo "it is not the build of $SLIPWAY_SHA" >&2; exit 1 ;;
      esac
    checkout: false

  - id: signoff
    name: signed off
    needs: [vet, test, smoke, verify]
    run: |
      if [ "$PARAM_SIGNOFF" != given ]; then
        echo "nobody has signed this build off: run with --param signoff=given, or skip this step with a reason" >&2
        exit 1
      fi
    checkout: false

  - id: release
    name: release note
    needs: [build, image, signoff]
    inputs: [build]
    run: |
      {
        echo "commit $SLIPWAY_SHA"
        echo "binary sha256:$(sha256sum out/slipway | cut -d' ' -f1)"
        echo "image ${STEP_IMAGE_REF:-none}"
      } | tee out/release.txt
    checkout: false
    artifacts:
      - { name: release, paths: [out/release.txt] }

finally:
  - id: report
    env: { STATE: "${{ run.state }}" }
    run: |
      echo "run $SLIPWAY_RUN_ID of ${SLIPWAY_SHA:-the work tree} ends as $STATE"
    checkout: false
