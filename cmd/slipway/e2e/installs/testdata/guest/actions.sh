# A GitHub Actions job runs a JavaScript action and a container, and shares its engine's network.
source "$(dirname "$0")/lib.sh"

admin actions runner set 'ubuntu-*' --image slipway-test/actions:latest
git init -q -b main
mkdir -p .github/workflows
cat >.github/workflows/ci.yml <<END
on: push
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - run: |
          mkdir multiply
          echo '{ name: multiply, description: Writes a product, runs: { using: node20, main: main.js } }' >multiply/action.yml
          echo 'require("fs").writeFileSync("product", "product=" + 6 * 7)' >multiply/main.js
      - uses: ./multiply
      - run: $import_box
      - run: docker run --rm -v "\$PWD:/work" box cat /work/product
      - run: test "\$(docker run --rm --network host box busybox readlink /proc/self/ns/net)" = "\$(readlink /proc/self/ns/net)"
END
git add .
git commit -q -m 'Add a workflow'
slipway run ci --local --follow 2>&1 | tee /tmp/actions.log
grep product=42 /tmp/actions.log
