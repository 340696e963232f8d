# doctor runs a container in a private engine, and leaves nothing behind.
source "$(dirname "$0")/lib.sh"

footprint() {
	ls /var/lib/slipway/agent
	docker network ls -q
	docker ps -aq --filter label=io.slipway.uplink
	find /sys/fs/cgroup -name 'slipway-*.s[lc]*'
}
footprint >before
slipway doctor | tee out
grep -E 'private engines +ok .*ran a container' out
footprint | diff before -
