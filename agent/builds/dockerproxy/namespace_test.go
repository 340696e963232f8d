package dockerproxy

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// tryPrelude begins each script of a developerHost. $N is the name of the developer's container, network and volume.
const tryPrelude = `
run() { docker run --pull never "$@"; }
serve() { run -d --init --stop-timeout 0 "$@" $IMAGE sleep 600 >/dev/null; }
missing() { if out=$("$@" 2>&1); then echo "passed: $*"; exit 1; fi; echo "$out" | grep -qiE 'no such|not found|could not (find|get)' || { echo "$*: $out"; exit 1; }; }
same() { test "$1" = "$2" || { echo "got '$1', want '$2'"; exit 1; }; }
build() { printf 'FROM %s\nCMD echo %s\n' $IMAGE $2 | docker build -q --no-cache --network none --label test=$N -t $1 - >/dev/null; }
`

// developerHost is the real engine, with objects that a try must not reach.
type developerHost struct {
	t   *testing.T
	env []string
}

func newDeveloperHost(t *testing.T) *developerHost {
	needs.Program(t, "docker")
	needs.Image(t, testImage)
	return &developerHost{t: t, env: append(os.Environ(), "N=dev"+id.New(), "IMAGE="+testImage)}
}

// run runs a script as the developer, or as a step if env has its DOCKER_HOST.
func (h *developerHost) run(t *testing.T, script string, env ...string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", tryPrelude+script)
	cmd.Dir = h.t.TempDir()
	cmd.Env = append(h.env[:len(h.env):len(h.env)], env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
	return strings.TrimSpace(string(out))
}

// try runs a script as a step of a try, and ends the attempt.
func (h *developerHost) try(t *testing.T, script string) {
	t.Helper()
	records := imagenames.Dir(t.TempDir())
	record := &imagenames.Record{ID: id.New(), Step: "test"}
	err := records.Write(record)
	if err != nil {
		t.Fatal(err)
	}
	undo := OpenUndoLog(filepath.Join(t.TempDir(), "undo"), slog.New(slog.DiscardHandler))
	b := open(t, Config{Try: true, Undo: undo, Debug: "try", Names: &Names{Dir: string(records), Record: record.ID}})
	defer func() {
		b.stop()
		err := undo.Undo(t.Context(), "", func(ci.AttemptID) bool { return true })
		if err != nil {
			t.Error(err)
		}
		b.sweep()
		h.run(t, `docker images --format '{{.Repository}}:{{.Tag}}' `+imagenames.HoldRepository+` | grep `+record.ID+` | xargs -r docker rmi`)
	}()
	h.run(t, script, "DOCKER_HOST=unix://"+b.Socket)
}

func TestTryHasItsOwnObjects(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newDeveloperHost(t)
	t.Cleanup(func() { h.run(t, `docker rm -f $N; docker network rm $N; docker volume rm $N $N-unused`) })
	ids := strings.Fields(h.run(t, `
		docker volume create $N-unused >/dev/null
		docker network create --label com.docker.compose.project=$N $N
		serve --name $N --network $N --volume $N:/data --label com.docker.compose.project=$N --label com.docker.compose.service=db
		docker exec $N sh -c 'echo precious >/data/rows'
		docker inspect --type container -f '{{.Id}}' $N`))
	h.env = append(h.env, "NETWORK_ID="+ids[0], "CONTAINER_ID="+ids[1])
	const state = `
		docker inspect --type container -f '{{.Id}} {{.State.Status}} {{.State.StartedAt}} {{len .NetworkSettings.Networks}}' $N
		docker network inspect -f '{{.Id}} {{len .Containers}}' $N
		docker volume ls -q --filter name=$N | sort
		docker exec $N sh -c 'ls /data; cat /data/rows'`
	before := h.run(t, state)

	tests := map[string]string{
		"a name or an ID finds nothing": `
			for ref in $N /$N $CONTAINER_ID $(echo $CONTAINER_ID | cut -c1-12); do
				missing docker stop $ref
				docker rm -f $ref
			done
			missing docker exec $N rm /data/rows
			missing docker cp $N:/data/rows .
			missing docker commit $N
			missing docker rename $N other
			missing docker volume rm $N-unused
			missing docker network rm $NETWORK_ID
			same "$(docker container inspect $N 2>&1 | grep -c slipway)" 0`,
		"a new container cannot refer to them": `
			for option in --volumes-from=$N --link=$N --pid=container:$N --ipc=container:$N --network=container:$N --network=$N --network=$NETWORK_ID; do
				missing run --rm $option $IMAGE true
			done`,
		"networks cannot be connected": `
			docker network create mine
			serve --name mine --network mine
			missing docker network connect $N mine
			missing docker network connect mine $N
			missing docker network disconnect -f $N $N`,
		"lists and prunes have none of them": `
			same "$(docker ps -aq; docker volume ls -q)" ""
			same "$(docker network ls --format '{{.Name}}' | sort | xargs)" "bridge host none"
			docker container prune -f; docker network prune -f; DOCKER_API_VERSION=1.41 docker volume prune -f`,
		"a volume with the same name is the try's": `
			run --rm --network none -v $N:/data $IMAGE sh -c 'test ! -e /data/rows; echo own >/data/rows'
			same "$(run --rm --network none --mount source=$N,target=/data $IMAGE cat /data/rows)" own
			same "$(docker volume ls -q --filter name=^$N\$)" $N
			docker volume inspect -f '{{.Mountpoint}}' $N | grep -v /$N/_data
			docker volume rm $N`,
		"a container and a network with the same name are the try's": `
			docker network create $N
			serve --name $N --network $N -v $N:/data
			docker exec $N touch /data/own
			same "$(docker ps --filter name=^/$N\$ --filter network=$N --filter volume=$N --format '{{.Names}} {{.Networks}}')" "$N $N"
			same "$(docker ps -q --filter name=slipway)" ""
			same "$(run --rm --network $N --volumes-from $N $IMAGE sh -c "ping -c 1 -W 20 $N >/dev/null && ls /data")" own
			docker create --name $N $IMAGE 2>&1 | grep "\"/$N\" is already in use"
			docker network create second
			docker network connect second $N
			run --rm --network second $IMAGE ping -c 1 -W 20 $N
			docker rename $N renamed
			same "$(docker inspect -f '{{.Name}}' $(docker ps -q | cut -c1-8))" /renamed
			docker rm -f renamed
			docker network rm $N`,
		"a link has the name that the step chose": `
			serve --name $N
			run --rm --link $N $IMAGE grep -w $N /etc/hosts`,
		"events are those of the try": `
			docker create --name $N $IMAGE
			same "$(docker events --since 1 --until $(($(date +%s) + 1)) --filter event=create --filter type=container --format '{{.Actor.Attributes.name}}')" $N`,
		"a swarm is refused": `docker swarm leave 2>&1 | grep 'cannot change its swarm'`,
		"a Compose project with the same name is the try's": `
			cat >compose.yaml <<-EOF
			version: "3.5"
			services:
			  db: { image: $IMAGE, container_name: $N, command: sleep 600, stop_grace_period: 0s, volumes: ["data:/data"] }
			volumes: { data: { name: $N } }
			networks: { default: { name: $N } }
			EOF
			compose() { if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi; }
			compose -f compose.yaml -p $N up -d
			compose -f compose.yaml -p $N restart
			compose -f compose.yaml -p $N exec -T db sh -c 'test ! -e /data/rows && ping -c 1 -W 20 db'
			compose -f compose.yaml -p $N down --volumes --remove-orphans
			same "$(docker ps -aq; docker volume ls -q)" ""`,
	}
	for name, script := range tests {
		t.Run(name, func(t *testing.T) {
			h.try(t, script)
			after := h.run(t, state)
			if after != before {
				t.Errorf("the developer's objects were\n%s\nand are now\n%s", before, after)
			}
		})
	}
}

func TestTryLeavesTheDevelopersImages(t *testing.T) {
	testkit.Integration(t)
	h := newDeveloperHost(t)
	t.Cleanup(func() { h.run(t, `docker images -q --filter label=test=$N | sort -u | xargs -r docker rmi -f`) })
	h.env = append(h.env, "IMAGE_ID="+h.run(t, `build $N developer; docker inspect -f '{{.Id}}' $N`))
	const state = `docker images --filter label=test=$N --filter dangling=false --format '{{.Repository}}:{{.Tag}} {{.ID}}'`
	before := h.run(t, state)

	tests := map[string]string{
		"removal of a name": `docker rmi $N; missing docker image inspect $N`,
		"removal of an ID":  `docker rmi -f $IMAGE_ID; missing docker image inspect $N`,
		"prune":             `docker image prune -af --filter label=test=$N`,
		"tag":               `docker tag $IMAGE $N; docker tag $IMAGE_ID $N:copy; docker rmi $N:copy`,
		"build":             `build $N try; same "$(run --rm --network none $N)" try`,
		"removal and build": `docker rmi $N; build $N:other try; build $N try; docker rmi $N`,
	}
	for name, script := range tests {
		t.Run(name, func(t *testing.T) {
			h.try(t, script)
			after := h.run(t, state)
			if after != before {
				t.Errorf("the developer's images were\n%s\nand are now\n%s", before, after)
			}
		})
	}
}
