# A run keeps its image when another one takes the name, in either engine and through the cluster's registry.
source "$(dirname "$0")/lib.sh"

admin tenant create "$unique" --grant host_access
slipway() { SLIPWAY_TOKEN=$(</var/lib/slipway/coordinator/token) command slipway --tenant "$unique" "$@"; }
agent=$(slipway agent ls -o name)

# step ID MODE prints a step with the script on standard input.
step() { echo "  - { id: $1, image: 'slipway-test/actions:latest', docker: $2, run: $(jq -Rs .) }"; }
build='echo $SLIPWAY_RUN_ID >id; printf "FROM box\nCOPY id /id\n" >Dockerfile; DOCKER_BUILDKIT=1 docker build -q -t app .'
check='test $(docker run --rm --network none $name cat /id) = $SLIPWAY_RUN_ID'
{
	printf 'timeout: 15m\ncheckout: false\nsteps:\n'
	step build host <<END
$import_box
$build
docker tag app loaded; docker save loaded >saved; docker rmi loaded; docker load <saved
$pause
echo FROM app | DOCKER_BUILDKIT=0 docker build -q -t derived -
for name in app loaded derived; do $check; done
docker rmi loaded derived box
END
	step copied private <<<"name=app; $check; docker tag app again"
	echo '  - { id: pause, block: Continue }'
	step it host <<END
for name in app again; do $check; done
docker tag app \$SLIPWAY_REGISTRY/app:1
docker --config \$SLIPWAY_REGISTRY_CONFIG push \$SLIPWAY_REGISTRY/app:1
END
} >main.yaml
run=$(slipway run -f main.yaml -o name)
eventually paused
workflow 'image: "slipway-test/actions:latest", docker: host' <<<"$build; docker tag app loaded; name=app; $check; docker image prune -f"
passes_once "$(slipway run -f workflow.yaml -o name)"
resume

eventually prints 'pause +blocked|failed' slipway runs show "$run"
slipway logs "$run/build"
prints 'copied from another engine' slipway logs "$run/copied"
slipway agent drain "$agent" --wait
slipway agent gc "$agent" --kind engine --all --yes
docker images -q slipway-held | sort -u | xargs docker rmi -f
slipway agent resume "$agent"
slipway step approve "$run/pause"
passes_once "$run"
prints "fetched through the cluster's registry" slipway logs "$run/it"
docker --config . login -u slipway --password-stdin 127.0.0.1:7070 </var/lib/slipway/coordinator/token
prints "^$run$" docker --config . run --rm --network none "127.0.0.1:7070/$unique/app:1" cat /id
