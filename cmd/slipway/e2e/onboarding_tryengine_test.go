//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
	"testing"
)

// clobber is a Makefile's target that serves both CI and development. $NAME is the developer's container, network, volume and image.
const clobber = `docker rm -f $NAME; docker volume rm $NAME || true; docker network rm $NAME || true
docker network create $NAME
docker run -d --name $NAME --network $NAME -v $NAME:/data ` + busybox + ` sh -c 'echo own >/data/rows; exec httpd -f -h /data'
until docker run --rm --network $NAME ` + busybox + ` wget -qO- $NAME/rows | grep -x own; do sleep 0.1; done
docker rmi -f $NAME; docker tag ` + busybox + ` $NAME; docker image prune -af --filter label=test=$NAME
echo "clobbered in $SLIPWAY_STEP ."
`

// tryOnDevelopersEngine reaches the host's engine in every way that a step can. The last step needs an earlier one's image.
const tryOnDevelopersEngine = `on: pull_request
defaults: { timeout: 5m }
env: { NAME: $DEVELOPER }
steps:
  - { id: host, image: ` + actionsImage + `, docker: host, run: sh -e clobber.sh }
  - { id: raw, image: ` + actionsImage + `, docker: raw, run: sh -e clobber.sh }
  - { id: process, executor: process, run: sh -e clobber.sh; docker tag $NAME $NAME:built }
  - { id: later, executor: process, run: "docker image inspect $NAME:built >/dev/null" }
`

// TestE2ETryLeavesTheDevelopersObjects has steps and concurrent jobs use the names of objects from before the try.
//
//test:suite e2e core-user
//test:once
func TestE2ETryLeavesTheDevelopersObjects(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t, withoutRoot)
	name := "dev" + f.cluster
	docker(t, "network", "create", name)
	docker(t, "run", "--name", name, "--network", name, "--label", "test="+name, "-v", name+":/data", busybox, "sh", "-c", "echo precious >/data/rows")
	docker(t, "commit", name, name)
	t.Cleanup(func() {
		const remove = `docker rm -f $0; docker network rm $0; docker volume rm $0; docker rmi -f $0`
		_ = exec.Command("sh", "-c", remove, name).Run() // the test reports an object that is gone
	})
	state := func() string {
		return strings.Join([]string{
			docker(t, "container", "inspect", "--format", "{{.Id}}", name),
			docker(t, "network", "inspect", "--format", "{{.Id}}", name),
			docker(t, "images", "--format", "{{.Tag}} {{.ID}}", name),
			docker(t, "run", "--rm", "--network", "none", "-v", name+":/data", busybox, "cat", "/data/rows"),
		}, "\n")
	}
	before := state()

	project := &repo{f.fleet, f.path("my-project")}
	project.write(map[string]string{
		"clobber.sh":       clobber,
		".slipway/ci.yaml": strings.ReplaceAll(tryOnDevelopersEngine, "$DEVELOPER", name),
		".github/workflows/actions.yml": `on: pull_request
jobs:
  job:
    strategy: { matrix: { name: [one, two] } }
    runs-on: ubuntu-latest
    timeout-minutes: 5
    env: { NAME: ` + name + ` }
    steps:
      - run: |
          ` + strings.ReplaceAll(clobber, "\n", "\n          "),
	})
	out := userShell(t, project, "git init -q -b main; slipway try")
	for _, step := range []string{"host", "raw", "process", "job-one", "job-two"} {
		if !strings.Contains(out, "clobbered in "+step+" .") {
			t.Errorf("step %s has not finished:\n%s", step, out)
		}
	}
	f.nothingLeft()
	after := state()
	if after != before {
		t.Errorf("the developer's objects were\n%s\nand are now\n%s", before, after)
	}
}
