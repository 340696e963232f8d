# Egress rules hold on the host's kernel and engine, also across a restart of both the engine and the agent.
source "$(dirname "$0")/lib.sh"

# The listeners are in a network namespace behind the host.
ip netns add outside
trap 'ip netns pids outside | xargs -r kill; ip netns delete outside' EXIT
ip link add outside type veth peer name eth0 netns outside
ip address add 192.0.2.1/24 dev outside
ip link set outside up
ip -n outside address add 192.0.2.2/24 dev eth0
ip -n outside link set eth0 up
echo hello >index.html
for port in 8001 8002; do ip netns exec outside busybox httpd -f -v -p $port 2>"$port.log" >/dev/null & done

cat >service.yaml <<'END'
service: fenced
deploy:
  command: [sh, -c, "while :; do timeout 3 wget -qO- http://192.0.2.2:8002; sleep 1; done"]
  health: { command: ["true"], timeout: 1m }
  stop: { grace: 1s }
  temporary: /var/lib/postgresql
egress: [192.0.2.2:8001]
END
slipway deploy dev -f service.yaml --image slipway-test/postgres:latest --wait
inside() { slipway service exec dev -s fenced -- "$@" </dev/null; }
eventually prints hello inside wget -qO- http://192.0.2.2:8001
eventually prints '^192.0.2.2:8002 ' slipway service show dev -s fenced

systemctl restart docker slipway-agent
eventually prints hello inside wget -qO- http://192.0.2.2:8001
[[ -s 8001.log && ! -s 8002.log ]]

slipway service rm dev -s fenced --yes --wait
no_rules() { ! iptables -t mangle -S | grep SLIPWAY-; }
eventually no_rules
