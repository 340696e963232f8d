//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// socketPrelude defines run, which starts a container, and shares DIR PATH OPTION..., which checks that a container
// with those options reads and writes the step's DIR at PATH.
const socketPrelude = "set -x\n" + refusedFunc + "image=" + busybox + `
docker image inspect $image >/dev/null || docker load -qi ${ARCHIVE:-/busybox.tar}
run() { docker run --rm --network none "$@"; }
shares() {
  dir=$1 path=$2; shift 2
  touch $dir/in; run "$@" $image mv $path/in $path/out; rm -f $dir/in; mv $dir/out $dir/seen
}
`

const mountsOfAnyStep = `
temp=$(mktemp -d); shares $temp /t -v $temp:/t
shares own /src/own -v $PWD:/src
shares var/shared /v/shared --mount type=bind,source=$PWD/var,target=/v
shares var/shared /s -v $PWD/var/shared:/s
run -v $PWD:/src:ro -w /src $image sh -c 'ls own/seen var/shared/seen && ! touch own/f && ! touch var/shared/f'
test -z "$HOST_FILE" || run -v $HOST_FILE:/f $image test -s /f
`

const mountsOfContainerStep = `
shares /cache /c -v /cache:/c
shares ~/.m2/repo /r --mount type=bind,source=$HOME/.m2/repo,target=/r
run -v ~/.m2:/m2:ro $image ls /m2/repo/seen
docker cp own/seen $(docker create -v $PWD:/src:ro -v ~/.m2:/m2:ro $image true):/
cat >compose.yaml <<END
services:
  app:
    image: $image
    network_mode: none
    command: sh -c "ls /src/var/shared/seen /c/seen /t/seen && ! ls /src/own/seen"
    volumes: [".:/src", /src/own, "$temp:/t", { type: bind, source: /cache, target: /c, read_only: true }]
END
docker compose run --rm -T app
`

// createUnused creates objects that a prune would remove.
const createUnused = `
docker create --name $name $image true; docker network create $name; docker volume create $name
`

const keepsItsObjects = "name=other" + createUnused + `
printf 'FROM %s\nRUN sleep 600\n' $image | DOCKER_BUILDKIT=0 docker20 build --network none - &
until build=$(docker ps --no-trunc | grep 'sleep 600'); do sleep 0.2; done
` + waitForSignal + `
for kind in container network volume; do docker $kind inspect other >/dev/null; done
docker top ${build%% *}
`

const removesAllListed = waitForSignal + `
trap 'printf "%s=%s\n" exited $?' EXIT
test "$(docker ps --latest --format '{{.Names}}')" = "$HOST_OBJECT"
name=own` + createUnused + `
listed() { docker ps -a --format '{{.Names}}'; docker network ls -f type=custom --format '{{.Name}}'; docker volume ls -q; }
test "$(listed | sort | xargs)" = "$(echo $HOST_OBJECT $HOST_OBJECT $HOST_OBJECT own own own)"
for kind in container network volume; do docker20 $kind prune -f; done
test -z "$(listed)"
docker run -d --network none $image sleep 60
docker rm -f $(docker ps -aq)
nslookup -type=a db.
test -n "$HOST_OBJECT" || exit 0
self=$(hostname)
docker inspect $self >/dev/null
test "$(docker ps -q -f id=$self) $(docker ps -q -f name=^slipway-$SLIPWAY_ATTEMPT_ID$)" = "$self $self"
test -z "$(docker ps -q -f name=$SLIPWAY_ATTEMPT_ID)"
`

// TestE2EDockerPathsAndLists checks what real clients mount, list and prune through a step's socket.
func TestE2EDockerPathsAndLists(t *testing.T) {
	needs.Image(t, dockerClients)
	outerEngine := os.Getenv("DOCKER_HOST")
	if !inOwnNetwork(t) { // the steps remove everything that they can list
		return
	}
	f := startFleet(t)
	t.Cleanup(func() { f.stop() })
	archive := f.path("busybox.tar")
	setup := fmt.Sprintf("DOCKER_HOST=%s docker save %s | docker load; name=foreign image=%s; docker save -o %s $image", outerEngine, dockerClients, busybox, archive)
	out, err := exec.Command("sh", "-ec", setup+createUnused).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const inImage = "image: " + dockerClients
	for mode, env := range map[string]string{"host": "HOST_OBJECT: foreign, HOST_FILE: " + archive, "private": ""} {
		header := "timeout: 4m\nenv: { " + env + " }\nsteps:\n"
		step := func(id, keys, script string) string {
			return fmt.Sprintf("- { id: %s, needs: [], docker: %s, %s, run: %q }\n", id, mode, keys, socketPrelude+script)
		}
		t.Run(mode+" paths", func(t *testing.T) {
			caches := func(key string) string {
				return fmt.Sprintf("{ path: own, key: %[1]s-own, mode: snapshot }, { path: var/shared, key: %[1]s, mode: shared }", mode+key)
			}
			container := fmt.Sprintf("%s, user: '1000', env: { HOME: %s }, cache: [%s, { path: /cache, key: a }, { path: ~/.m2/repo, key: b }]",
				inImage, f.path("ci"), caches("container"))
			process := fmt.Sprintf("executor: process, env: { ARCHIVE: %s }, cache: [%s]", archive, caches("process"))
			f.inSubtest(t).passes(header + step("container", container, mountsOfAnyStep+mountsOfContainerStep) + step("process", process, mountsOfAnyStep))
		})
		t.Run(mode+" lists", func(t *testing.T) {
			f := f.inSubtest(t)
			const service = ", services: [{ id: db, image: " + busybox + ", command: [sleep, '600'] }]"
			r := f.submit(header + step("other", inImage, keepsItsObjects) + step("clean", inImage+service, removesAllListed))
			f.awaitSignalPoint(r.ID, "other")
			f.awaitSignalPoint(r.ID, "clean")
			f.signal(r.ID, "clean")
			f.eventually("the step has cleaned up", func() bool { return strings.Contains(f.currentLog(r.ID, "clean"), "exited=") })
			f.signal(r.ID, "other")
			f.awaitPass(r.ID)
		})
	}
	f.nothingLeft()
}
