//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ERunsUseTheirOwnImages builds images under the same names in several runs.
//
//test:suite e2e core-docker20
func TestE2ERunsUseTheirOwnImages(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, dockerClients)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	const source = `echo $SLIPWAY_RUN_ID >id; printf 'FROM base\nCOPY id /id\nCMD cat /id\n' >Dockerfile` + "\n"

	compose := privateWorkflow(privateStep("compose", "", source+`
echo 'services: { app: { build: ., network_mode: none } }' >compose.yaml
export DOCKER_BUILDKIT=0 # Compose needs a newer Buildx than the image has
docker compose run --rm -T app | grep -x $SLIPWAY_RUN_ID
# With BuildKit, Compose sets this label, also for a service that names its image.
refused docker image inspect acme/$COMPOSE_PROJECT_NAME
docker build -q -t acme/$COMPOSE_PROJECT_NAME --label com.docker.compose.project=$COMPOSE_PROJECT_NAME .
`))
	for _, mode := range []string{"private", "private", "host", "host"} {
		f.passes(strings.Replace(compose, "docker: private", "docker: "+mode, 1))
		f.nothingLeft() // so that the next run gets the same workspace and project
	}

	const build = source + "docker build -q -t app .\n"
	const check = `test "$(docker run --rm --network none app)" = $SLIPWAY_RUN_ID`
	workflow := privateWorkflow(privateStep("build", "", build+waitForSignal+check), privateStep("later", "", check))
	var runs []string
	for range 2 {
		id := f.submit(workflow).ID
		f.awaitSignalPoint(id, "build")
		runs = append(runs, id)
	}
	for _, id := range runs {
		f.signal(id, "build")
		f.awaitPass(id)
	}

	// Another run takes the engine between two steps.
	const named = "refused docker image inspect acme/web:dev\ndocker build -q -t acme/web:dev --label com.docker.compose.project=web .\n"
	first := privateStep("build", "", build+named)
	pause := fmt.Sprintf("- { id: pause, image: %q, run: %q }\n", busybox, "set -x"+waitForSignal)
	last := privateStep("later", "", check+"\n"+strings.Replace(check, " app", " acme/web:dev", 1))
	f.nothingLeft()
	id := f.submit(privateWorkflow(first, pause, last)).ID
	f.awaitSignalPoint(id, "pause")
	f.passes(privateWorkflow(first, fmt.Sprintf("- { id: after-cleanup, image: %q, run: exit }\n", busybox)))
	f.signal(id, "pause")
	f.awaitPass(id)
}
