# A step runs, its limits hold after a daemon-reload and in a debug run, and the tenant has no host access.
source "$(dirname "$0")/lib.sh"

workflow 'image: "slipway-test/busybox:latest", resources: { memory: 128Mi, pids: 100 }' <<END
test "\$(ulimit -n)" -gt 1024
$pause
sh -c '$eat_memory; echo "exit code \$?"' | grep 'exit code 137'
(sh -c '$eat_processes' 2>&1 || true) | grep "can't fork"
END
run=$(slipway run -f workflow.yaml -o name)
eventually paused
systemctl daemon-reload
resume
passes_once "$run"
prints '^dd: 137' slipway step shell "$run/it" --no-run -- sh -c "$eat_memory; echo dd: \$?" </dev/null

# The agent copies a cache's parent directories into the container.
workflow 'image: "slipway-test/busybox:latest", user: "1000", cache: { key: parents, path: /own/cache }' <<<'touch /own/file'
passes_once "$(slipway run -f workflow.yaml -o name)"

workflow 'image: "slipway-test/busybox:latest", docker: host' <<<true
prints 'host access' slipway run -f workflow.yaml
