# A repeated installation changes nothing, a conflicting one is refused, and the printed lines work beside the package.
source "$(dirname "$0")/lib.sh"

install=(slipway coordinator install --bucket http://127.0.0.1:9000/slipway)
state() {
	systemctl show -p InvocationID slipway-coordinator slipway-agent
	stat -c '%n %i %y' /etc/slipway/*
}
before=$(state)
"${install[@]}" --zone a -o json >result.json
jq -e '.running and (.changed | not)' result.json
prints 'zone: is "a", requested "b"' "${install[@]}" --zone b
sh -c "$(jq -er .agent.line result.json)"
test "$(state)" = "$before"
test ! -e /usr/local/bin/slipway
test "$(stat -c '%U %a' /etc/slipway/coordinator.yaml)" = 'slipway 600'

# A second coordinator joins as a non-voter, and leaves again.
join="$(jq -er .coordinator.line result.json) --dir $PWD/second --zone b"
prints 'the port is in use' sh -c "$join"
test ! -e second
XDG_CONFIG_HOME=$PWD sh -c "$join --port 7170 -o json" >second.json
systemd-run --collect --unit "second-$unique" sh -c "$(jq -er .start_command second.json)"
eventually prints '2 answer' admin cluster status
node=$(admin cluster status -o json | jq -er '.members[] | select(.zone == "b") | .node')
systemctl stop "second-$unique"
admin cluster remove "$node" --reason checked --yes
