# Steps, services, builds and private engines pull through the cluster's mirror, and record the origin's names.
# Only the coordinator knows the address of origin.invalid and of this Docker Hub, so no engine can fall back.
source "$(dirname "$0")/lib.sh"

origin=127.0.0.1:5001
echo "{version: 0.1, log: {level: error}, http: {addr: '$origin'}, storage: {filesystem: {rootdirectory: $PWD/origin}}}" >origin.yaml
/root/docker-registry serve origin.yaml >access.log 2>origin.log &
server=$!
trap 'kill $server 2>/dev/null || true' EXIT
eventually curl -fsS "http://$origin/v2/"
admin image mirror add origin.invalid --endpoint "http://$origin"
admin image mirror add docker.io --endpoint "http://$origin"

mkdir -p box/bin
cp /bin/busybox box/bin
for applet in sh cat httpd; do ln -s busybox box/bin/$applet; done
echo "$unique" >box/index.html
tar -C box -c . | docker import - "$origin/library/$unique:1"
digest=$(docker push "$origin/library/$unique:1" | grep -o 'sha256:[0-9a-f]\{64\}' | tail -n 1)
docker rmi "$origin/library/$unique:1"
image=origin.invalid/library/$unique
log=$PWD/access.log
mkdir project
cd project
git init -q
git commit -q --allow-empty -m empty

# records TEXT [COMMAND] runs workflow.yaml, which must pass and record the text. COMMAND is slipway or admin.
records() {
	local cli=${2:-slipway} run
	run=$($cli run --local -f workflow.yaml -o name)
	$cli logs -f "$run/it" || true
	$cli runs watch "$run"
	prints "$1" "$cli" runs show "$run" -o json
}

for keys in "image: \"$image:1\"" "image: \"$image:1\", pull: never" "image: \"$image@$digest\", pull: never"; do
	workflow "$keys" <<<'cat /index.html'
	records "\"$image@$digest\""
done

echo '{service: mirrored, deploy: {port: 8080, command: [httpd, -f, -p, "8080"], stop: {grace: 1s}}}' |
	slipway deploy dev -f - --image "$image:1" --wait
prints "^$unique$" page mirrored
prints "$image@$digest" slipway service show dev --service mirrored -o json

workflow "$private" <<END
echo 'FROM $unique:1' | DOCKER_BUILDKIT=1 docker build --pull -
docker pull $unique:1 | grep $digest
END
passes_once "$(slipway run --local -f workflow.yaml -o name)"
prints '^2$' grep -c '"GET /v2/library/[^ ]*/blobs/' "$log" # the configuration and the layer

# The builds run during an outage of the origin.
kill $server
printf 'FROM %s:1\nRUN cat /index.html\n' "$image" >Dockerfile
echo 'steps: [{ id: it, timeout: 15m, build: . }]' >workflow.yaml
records "\"$image@$digest\""

# An agent without private engines builds on the host's engine, for a tenant with host access.
trap 'systemctl unset-environment SLIPWAY_PRIVATE_ENGINES; systemctl restart slipway-agent' EXIT
systemctl set-environment SLIPWAY_PRIVATE_ENGINES=false
systemctl restart slipway-agent
SLIPWAY_TENANT=default records "\"$image@$digest\"" admin
prints '/default/it$' docker images --format '{{.Repository}}' # the host's engine has built it
