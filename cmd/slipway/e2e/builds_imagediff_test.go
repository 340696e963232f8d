//go:build e2e

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

var (
	imageRounds = flag.Uint64("images.rounds", 1, "rounds of TestE2EImagesMatch; each takes the next seed")
	imageClient = flag.String("images.client", "/usr/bin/docker", "Docker client for TestE2EImagesMatch: 20.10, or one with buildx")
)

// The steps of TestE2EImagesMatch. The tags end in the value of DOCKER_BUILDKIT.
const (
	imageStepsPrivate = `
- { id: build, build: { name: NAME, context: app, push: "registry.slipway.internal/default/NAME:build" } }
- id: private
  executor: process
  docker: private
  run: |
    find app -type f -exec touch -r README {} +
    for buildkit in 0 1; do
      image=$SLIPWAY_REGISTRY/NAME:private$buildkit
      cache=
      if PRUNED; then cache=--cache-from=$image; fi
      if PRUNED && [ $buildkit = 0 ]; then CLIENT pull -q $image; fi
      # With the containerd store, Docker's classic builder fails to take an empty layer from such a cache.
      if CONTAINERD && [ $buildkit = 0 ]; then cache=; fi
      DOCKER_BUILDKIT=$buildkit CLIENT build --network=none --build-arg BUILDKIT_INLINE_CACHE=1 $cache -t $image app
      CLIENT push -q $image
    done
`
	imageStepReference = `
- id: reference
  needs: []
  executor: process
  run: |
    export DOCKER_HOST=unix://REFERENCE/d.sock
    for buildkit in 0 1; do
      DOCKER_BUILDKIT=$buildkit CLIENT build --network=none --no-cache -t NAME app
      CLIENT save -o REFERENCE/reference$buildkit.tar NAME
      CLIENT rmi NAME
    done
`
	imageStepPrune = `
- { id: prune, executor: process, docker: private, run: CLIENT image prune -af; CLIENT builder prune -af }
`
)

// A build step, and both of Docker's builders on a private engine, push the same files as a plain engine builds.
//
//test:suite e2e core-docker20
//test:once
//test:long
func TestE2EImagesMatch(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	program, err := exec.Command("docker", "run", "--rm", "--network=none", busybox, "cat", "/bin/busybox").Output()
	if err != nil {
		t.Fatal("cannot copy BusyBox:", err)
	}
	code := f.newRepo(map[string]string{"README": "", "app/src/d0/f0": ""})
	app := filepath.Join(code.dir, "app")
	err = errors.Join(os.WriteFile(app+"/busybox", program, 0o755), os.WriteFile(app+"/src/script", nil, 0o755),
		os.Symlink("d0/f0", app+"/src/link"), os.Symlink("nowhere", app+"/src/dangling"))
	if err != nil {
		t.Fatal(err)
	}
	// A plain engine with the containerd store loses some of the cases' overwrites; see package layerguard.
	kind := launch.SuiteEngine
	if f.hasContainerdStore() {
		kind = launch.ClassicEngine
	}
	reference := startEngineOf(t, kind, busybox)
	for round := range *imageRounds {
		testImagesMatch(t, f, reference, code, testkit.Seed(t)+round)
	}
}

func testImagesMatch(t *testing.T, f *fleet, reference *ownEngine, code *repo, seed uint64) {
	c := imageCase{rand.New(rand.NewPCG(seed, 0)), t}
	name := fmt.Sprint("seed", seed)
	app := &repo{f, filepath.Join(code.dir, "app")}
	dockerfile := c.dockerfile()
	app.write(map[string]string{"Dockerfile": dockerfile})
	changed := c.sources()
	delete(changed, "first.tar") // so that the first layers come from the cache
	for _, phase := range []struct {
		name    string
		sources map[string]string
		pruned  bool
	}{
		{name: "cold", sources: c.sources()},
		{name: "cached"},
		{name: "changed with the same sizes", sources: changed},
		{name: "only the registry's cache", pruned: true},
	} {
		steps := imageStepsPrivate
		if phase.pruned {
			steps = imageStepPrune + steps
		}
		if phase.sources != nil {
			app.write(phase.sources)
			steps += imageStepReference
		}
		steps = strings.NewReplacer("NAME", name, "CLIENT", *imageClient, "PRUNED", fmt.Sprint(phase.pruned),
			"CONTAINERD", fmt.Sprint(f.hasContainerdStore()), "REFERENCE", reference.dir).Replace(steps)
		r := f.startBuild(code, "# "+phase.name, steps)
		// On a busy machine, five builds outlast the timeout of a single wait.
		f.do("runs", "watch", r.ID, "--timeout", "3m")
		r = f.wait(r.ID)
		if r.State != "passed" {
			t.Fatalf("seed %d, %s: the run %s\n%s", seed, phase.name, r.State, f.allLogs(r))
		}
		problems := f.compareImages(name, reference)
		log := f.rawLog(r.ID + "/build")
		if phase.sources == nil && !strings.Contains(log, "CACHED") {
			problems = append(problems, "the build step used no cache:\n"+log)
		}
		if len(problems) > 0 {
			t.Fatalf("seed %d, %s:\n%s\n\n%s", seed, phase.name, strings.Join(problems, "\n"), dockerfile)
		}
	}
}

// compareImages compares each image with the reference from the same builder, because Docker's two builders differ in details.
func (f *fleet) compareImages(repository string, reference *ownEngine) (problems []string) {
	for _, pair := range []struct{ tag, archive string }{{"build", "reference1.tar"}, {"private1", "reference1.tar"}, {"private0", "reference0.tar"}} {
		got := f.pushedFiles(repository + ":" + pair.tag)
		want := f.filesOf(tarball.ImageFromPath(filepath.Join(reference.dir, pair.archive), nil))
		if want.sums() == "" || want.sums() != want["/sums"].content {
			problems = append(problems, pair.archive+": the reference's own layers differ from the files that its build saw")
		}
		if f.hasContainerdStore() {
			// The reference has the classic store. A plain engine with the containerd store records a hard link to a file
			// of an earlier layer as a copy (BuildKit), or in the other direction (the classic builder).
			got, want = got.withLinksAsCopies(), want.withLinksAsCopies()
		}
		for _, line := range got.differences(want) {
			problems = append(problems, pair.tag+": "+line)
		}
	}
	return problems
}

func (f *fleet) pushedFiles(image string) imageFiles {
	f.t.Helper()
	return f.filesOf(remote.Image(imageRef(f.t, f.Registry+"/"+image)))
}

func (f *fleet) filesOf(img v1.Image, err error) imageFiles {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
	files, err := unpackImage(img)
	if err != nil {
		f.t.Fatal(err)
	}
	return files
}
