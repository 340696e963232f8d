//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// oneNameWorkflow builds, tests and pushes an image under one name on the host's engine, as many projects do.
const oneNameWorkflow = `on: push
timeout: 30m
steps:
  - id: test
    image: golang:1.27
    checkout: { depth: 1 }
    cache: [{ path: /go/pkg/mod, key: modules, mode: shared, remote: true }]
    tool_cache: [go]
    run: go test -trimpath ./...
  - id: image
    image: docker:29-cli
    docker: host
    run: docker build -t app .
  - id: smoke-test
    image: docker:29-cli
    docker: host
    run: docker run --rm app --help
  - id: push
    image: docker:29-cli
    docker: host
    run: |
      docker tag app "$SLIPWAY_REGISTRY/app:$SLIPWAY_SHA"
      docker --config "$SLIPWAY_REGISTRY_CONFIG" push "$SLIPWAY_REGISTRY/app:$SLIPWAY_SHA"
`

// TestE2EOneImageNameForEightCommits runs that workflow four at a time, on two hosts with the containerd image
// store. Each run must test its own commit's image, and push it under that commit's tag.
//
//test:suite chaos
//test:once
//test:long
func TestE2EOneImageNameForEightCommits(t *testing.T) {
	const commits, concurrent = 8, 4
	f := startStoreFleet(t, []imagemodel.Host{{Name: "one", Containerd: true}, {Name: "two", Containerd: true}}, concurrent/2)
	if f == nil {
		return
	}
	local := strings.NewReplacer("golang:1.27", f.loadGoImage(), "go test", "go build", "docker:29-cli", dockerClients)
	workflow := local.Replace(oneNameWorkflow)
	const stamp = imagemodel.StampDir + "/version"
	// The archive makes the engine unpack each image for seconds after naming it.
	const dockerfile = "FROM scratch\nCOPY busybox /\nCOPY version " + stamp + "\nADD bulk.tar /bulk/\n" +
		`ENTRYPOINT ["/busybox", "sh", "-c", "/busybox grep -H . ` + stamp + `"]`
	code := f.newRepo(map[string]string{
		"go.mod": "module app\n", "main.go": "package main\n\nfunc main() {}\n", "Dockerfile": dockerfile,
		"busybox": staticBusybox(t), "bulk.tar": bulkArchive(t),
	})

	var runs []string
	awaitFewer := func(limit int) {
		testkit.Within(t, 10*time.Minute, "a run finishes", func() bool {
			return len(slices.DeleteFunc(slices.Clone(runs), func(id string) bool { return f.show(id).Final })) < limit
		})
	}
	for i := range commits {
		awaitFewer(concurrent)
		code.write(map[string]string{"version": fmt.Sprintf("commit-%d\n", i)})
		runs = append(runs, f.startIn(code, workflow))
	}
	awaitFewer(1)

	builders := map[string]bool{}
	for i, id := range runs {
		f.awaitPass(id)
		run := f.show(id)
		builder := run.step(t, "image").last(t).Agent
		builders[builder] = true
		want := imagemodel.Files{stamp: fmt.Sprint("commit-", i)}
		tested := submatches(stampInLog, f.currentLog(id, "smoke-test"))
		pushed, _, err := f.readStamps("app:" + run.SHA)
		report := t.Logf
		if err != nil || !maps.Equal(tested, want) || !maps.Equal(pushed[imagemodel.Native], want) {
			report = t.Errorf
		}
		report("commit-%d, built on %s: tested %s, pushed %v (error: %v)", i, builder, tested[stamp], pushed, err)
	}
	if len(builders) != len(f.engines) {
		t.Errorf("the test proves too little: only %v built images", builders)
	}
}

// loadGoImage gives each host an image that has only what `go build` needs, and returns its name.
func (f *storeFleet) loadGoImage() string {
	t := f.t.(*testing.T)
	name := f.cluster + ":go"
	docker(t, "build", "-q", "-t", name, goImageContext(t))
	defer docker(t, "rmi", name)
	for _, engine := range f.engines {
		out, err := exec.Command("sh", "-ec", `docker save "$1" | docker -H "$2" load`, "sh", name, engine).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	return name
}
