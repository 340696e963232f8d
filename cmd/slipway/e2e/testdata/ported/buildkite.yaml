# An uploaded pipeline, depends_on with allow_failure, and buildkite-agent annotate.
on: pull_request
timeout: 10m
defaults: { executor: process }
steps:
  - id: plan
    run: |
      slipway step upload <<'END'
      - { id: test, status: true, run: exit 3, after: echo 2 failures >result, artifacts: { paths: [result], when: always } }
      END
  - id: summary
    needs: [{ step: plan, allow_failure: true }]
    if: pr.number != ""
    status: true
    env: { PULL: "${{ pr.number }} into ${{ pr.base }}" }
    run: echo "tests of $PULL failed" | slipway step annotate --style error
