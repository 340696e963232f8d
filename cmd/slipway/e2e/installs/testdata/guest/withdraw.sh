# An agent whose engines do not start withdraws the capability, shows the cause, and recovers by itself.
source "$(dirname "$0")/lib.sh"

# Private engines find this dockerd first. The host's engine keeps running.
trap 'rm -f /usr/local/sbin/dockerd' EXIT
printf '#!/bin/sh\n[ "$1" = --version ] || { echo "planted fault" >&2; exit 1; }\n' | install /dev/stdin /usr/local/sbin/dockerd
no_engines() { admin agent gc guest --kind engine && ! compgen -G "/var/lib/slipway/agent/engines/*"; }
eventually no_engines
prints 'private engines +fail .*planted fault' slipway doctor

workflow "$private" <<<'docker version'
run=$(slipway run -f workflow.yaml -o name)
eventually prints 'keep failing.*planted fault' slipway step why "$run/it"
rm /usr/local/sbin/dockerd
slipway runs watch "$run"
