package dockerproxy

import (
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// rulesScript defines the commands of TestNameRules. An image has a word in /word. On the containerd store, the classic
// builder's search of its cache fails if a parallel test deletes an image.
const rulesScript = `
dockerfile() { printf 'FROM %s\nLABEL test=%s\n%s\n' "$1" $label "$2"; }
buildx() { name=$1; shift; $BUILDX build -q --network none -t $name "$@" -; }
classic() { name=$1; shift; DOCKER_BUILDKIT=0 docker build -q --no-cache --network none -t $name "$@" -; }
build() { dockerfile $BASE "RUN echo $3 >/word; echo $label >/label" | $1 $2; }
derive() { builder=$1 from=$2; shift 2; dockerfile $from "LABEL derived=1" | $builder $app:derived "$@"; }
copy() { dockerfile $BASE "COPY --from=$1 /word /word" | buildx $app:derived; }
context() { from=$1; shift; dockerfile base "LABEL derived=1" | buildx $app:derived --build-context base=docker-image://$from "$@"; }
has_contexts() { case $(docker version -f '{{.Server.Version}}') in 20.*) fails . context $BASE; return 1 ;; esac; }
says() { got=$(docker run --rm --network none $1 cat /word); [ "$got" = $2 ] || { echo "$1 says $got, not $2"; exit 1; }; }
fails() { text=$1; shift; if "$@" >out 2>&1; then echo "$* has passed"; exit 1; fi; grep -q "$text" out || { cat out; exit 1; }; }
`

// In each move, one of two steps or the host's user runs a script.
func TestNameRules(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	buildx := needs.Cached(t, "docker-cli-29.5.2/bin/docker-buildx", ".ci/install/docker-clients")
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	t.Cleanup(server.Close)
	const (
		pushAndRemove = "mine: build buildx $app one; docker push $app; docker rmi $app"
		otherPushes   = "other: build buildx $app two; docker push $app"
		published     = "user: build classic $app one; docker push $app; docker rmi $app"
	)
	for name, moves := range map[string][]string{
		"a rebuild keeps another step's image": {"mine: build buildx $app one", "other: build buildx $app two", "mine: says $app one", "other: says $app two"},
		"a build leaves only its name": {
			"mine: build buildx $app one",
			`user: [ "$(docker inspect -f '{{range .RepoTags}}{{println .}}{{end}}' $app | grep -v '^slipway-held:' | xargs)" = $app:latest ]`,
		},
		"a list has a name that the engine lacks": {
			"mine: build buildx $app one", "other: build buildx $app two; docker rmi $app", "mine: says $(docker images -q $app) one; docker images | grep -c $label",
		},
		"a list has no row for another repository": {
			"mine: build buildx $app one; docker tag $app $app-pushed; docker push $app-pushed", "other: build buildx $app two",
			`mine: docker images $app; [ "$(docker images -q $app | wc -l)" = 1 ]; says $(docker images -q $app) one`,
		},
		"Compose finds only the run's own build": {
			"other: dockerfile $BASE 'LABEL com.docker.compose.project=test-0123abcd' | buildx $app; docker image inspect $app",
			"mine: fails 'o such' docker image inspect $app",
		},
		"a removal deletes the image": {
			"mine: build buildx $app one; docker inspect -f '{{.Id}}' $app >id; docker rmi $app", "user: fails 'o such' docker inspect $(cat id)",
		},
		"a removal by ID deletes the image": {
			"mine: build buildx $app one; docker inspect -f '{{.Id}}' $app >id; docker rmi $(cat id); fails 'o such' docker inspect $app",
			"user: fails 'o such' docker inspect $(cat id)",
		},
		"a replaced image is pruned": {
			"mine: build classic $app one; docker inspect -f '{{.Id}}' $app >id; build classic $app two; docker image prune -f --filter label=test=$label; says $app two",
			"user: fails 'o such' docker inspect $(cat id)",
		},
		"a prune of all removes only the step's own": {
			"mine: build buildx $app:mine one", "other: build buildx $app:other two; docker image prune -af --filter label=test=$label; fails 'o such' docker inspect $app:other",
			"user: says $app:mine one; fails 'o such' docker inspect $app:other",
		},
		"a prune spares an image without a name": {
			`mine: dockerfile $BASE "RUN echo one >/word" | DOCKER_BUILDKIT=0 docker build -q --no-cache --network none - >id`,
			"other: docker image prune -f --filter label=test=$label", "mine: says $(cat id) one; docker images -q --no-trunc --filter dangling=true | grep $(cat id)",
		},
		"a release keeps its image": {
			"user: build classic $app one; docker tag $app slipway-release:$label",
			"mine: docker rmi -f $(docker inspect -f '{{.Id}}' $app); docker image prune -af --filter label=test=$label",
			"user: says slipway-release:$label one",
		},
		"a pulled base stays, and the other name returns": {
			published, "mine: docker pull $app", "other: build buildx $app two", "mine: derive buildx $app; says $app:derived one", "user: says $app two",
		},
		"a second pull asks the registry":        {published, "mine: docker pull $app", otherPushes, "mine: says $app one; docker pull $app; says $app two"},
		"a pull gets what the run has pushed":    {"mine: build buildx $app one; docker push $app; build buildx $app three", otherPushes, "mine: docker pull $app; says $app one"},
		"a removed name runs the pushed image":   {pushAndRemove, otherPushes, "mine: says $app one"},
		"a removed name is the classic base":     {pushAndRemove, otherPushes, "mine: derive classic $app; says $app:derived one"},
		"a removed name is no other run's image": {"mine: build buildx $app one; docker rmi $app", "other: build buildx $app two", "mine: fails . derive buildx $app", "other: says $app two"},
		// Without named contexts, the proxy can only refuse the result.
		"a removed name is BuildKit's base": {
			pushAndRemove, otherPushes,
			`mine: case $(docker version -f '{{.Server.Version}}') in 20.*) fails 'from its registry' derive buildx $app ;; *) derive buildx $app; says $app:derived one ;; esac`,
		},
		"a refused build leaves no name": {
			"mine: build buildx $app:earlier three; build buildx $app one; docker push $app", otherPushes,
			`mine: DOCKER_BUILDKIT=1; export DOCKER_BUILDKIT
			if dockerfile $app 'LABEL derived=1' | docker build -q --pull -t $app:derived -t $app:earlier -; then says $app:derived one; exit; fi
			fails 'o such' docker image inspect $app:derived; says $app:earlier three`,
		},
		"a mounted image is the step's own": {
			"mine: build buildx $app one", "other: build buildx $app two",
			`mine: case $(docker version -f '{{.Server.Version}}') in 20.*) exit ;; esac
			[ $(docker run --rm --network none --mount type=image,src=$app,dst=/app $BASE cat /app/word) = one ]`,
		},
		"a file replaces one of the same size and time": {
			`mine: mkdir context; echo one $label >context/a; echo two $label >context/b; touch -r context/a context/b
			dockerfile $BASE 'COPY a /word' >context/Dockerfile; echo 'COPY b /word' >>context/Dockerfile
			head -c 9000000 /dev/urandom >context/large; echo 'COPY large /' >>context/Dockerfile
			$BUILDX build -q -t $app context
			docker run --rm --network none $app cat /word | cmp - context/b; docker run --rm --network none $app cat /large | cmp - context/large`,
		},
		"a removed name is the source of a copy": {
			pushAndRemove, "mine: copy $app; says $app:derived one", otherPushes,
			`mine: case $(docker version -f '{{.Server.Version}}') in 20.*) fails 'from its registry' copy $app; fails 'from its registry' copy $app ;; *) copy $app; says $app:derived one ;; esac`,
		},
		"a digest means its own image beside a removed name": {
			pushAndRemove, otherPushes + "; docker inspect -f '{{index .RepoDigests 0}}' $app | cut -d@ -f2 >digest",
			"mine: for base in $app $app:latest; do derive buildx $base@$(cat digest); says $app:derived two; done",
		},
		"a named context is the run's image": {
			"mine: build buildx $app one; docker push $app", otherPushes,
			`mine: has_contexts || exit 0; context $app; says $app:derived one
			build buildx $app three; context $app; says $app:derived three
			context $app --pull; says $app:derived one
			docker rmi $app; context $app; says $app:derived one`,
		},
		"a named context is an image in no registry": {"mine: has_contexts || exit 0; build buildx $app one; context $app; says $app:derived one"},
		"a build with push pins its name":            {"mine: dockerfile $BASE 'RUN echo one >/word' | buildx $app --push", otherPushes, "mine: docker pull $app; says $app one"},
		"all tags are bound": {
			"user: build classic $app:1 one; docker push $app:1; docker rmi $app:1", "mine: docker pull -a $app", "other: build buildx $app:1 two", "mine: says $app:1 one",
		},
		"a compressed archive is bound": {
			"user: build classic $app one; docker save $app:latest | bzip2 >archive; docker rmi $app", "mine: docker load -i archive",
			"other: build buildx $app two", "mine: says $app one",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mine, other, _, label := namedSteps(t)
			dir := t.TempDir()
			sockets := map[string]string{"mine": mine.Socket, "other": other.Socket}
			for _, move := range moves {
				actor, script, _ := strings.Cut(move, ": ")
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", rulesScript+script)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "BUILDX="+buildx, "BASE="+testImage, "DOCKER_CONFIG="+dir, "label="+label, "app="+server.Listener.Addr().String()+"/"+label)
				if actor != "user" {
					cmd.Env = append(cmd.Env, "DOCKER_HOST=unix://"+sockets[actor])
				}
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", move, err, out)
				}
			}
		})
	}
}
