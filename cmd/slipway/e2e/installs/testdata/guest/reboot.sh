# After a reboot, the services return with their data, and an engine starts with its images.
source "$(dirname "$0")/lib.sh"

eventually store_works

workflow "$private" <<<'docker run --rm box sh -c true'
passes_once "$(slipway run -f workflow.yaml -o name)"
