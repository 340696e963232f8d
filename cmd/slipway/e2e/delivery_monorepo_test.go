//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

var monorepoPushes = flag.Int("monorepo.pushes", 6, "how many pushes TestE2EMonorepo makes")

// monorepoFiles has three services that copy all that they see: one with declared sources and a release
// workflow, one with the root as its context and an ignore file, and one with only its own directory.
var monorepoFiles = map[string]string{
	"libs/money/kept": "1",
	"go.mod":          "1",

	"services/orders/Dockerfile":         "FROM scratch\nCOPY . /\n",
	"services/orders/.slipway/test.yaml": `{ on: push, steps: [{ executor: process, checkout: false, run: "true" }] }`,
	"services/orders/.slipway/service.yaml": `{ service: orders, sources: [libs/money, "go.*"], release: test, deploy: {},
  build: { context: ../.., dockerfile: services/orders/Dockerfile } }`,

	"services/web/Dockerfile":              "FROM scratch\nCOPY . /\n",
	"services/web/Dockerfile.dockerignore": ".git\nservices\n!services/web\ndocs\nlibs/**/*.md\n!libs/text/notes.md\n",
	"services/web/.slipway/service.yaml":   `{ service: web, deploy: {}, build: { context: ../.., dockerfile: services/web/Dockerfile } }`,

	"services/orders-v2/Dockerfile":            "FROM scratch\nCOPY . /\n",
	"services/orders-v2/.slipway/service.yaml": `{ service: orders-v2, deploy: {}, build: . }`,
}

var (
	monorepoServices = []string{"orders", "orders-v2", "web"}
	monorepoPaths    = []string{
		"libs/money/rate", "libs/money/notes.md", "libs/money-old/rate", "libs/text/notes.md", "libs/text/other.md", "libs/text/é x",
		"go.sum", "docs/guide", "services/orders/main", "services/orders-v2/main", "services/web/main", "services/README",
	}
)

// TestE2EMonorepo makes random commits. Docker on the host is the judge: each service's latest release has the
// files of a fresh build of main, and exactly the services whose fresh build has changed get a release.
//
//test:suite e2e chaos
//test:once
func TestE2EMonorepo(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t)
	rnd := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	origin := f.path("mono.git")
	work := forgetest.NewClone(t, origin)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", origin)
	before := work.Commit("Start", nil)
	work.Push("refs/heads/main")
	for _, name := range monorepoServices {
		f.must("repo", "link", origin, "--path", "services/"+name, "--poll", "1s")
	}
	built := map[string]map[string]string{}
	wantReleases := map[string]int{}
	head := work.Commit("Add the services", monorepoFiles)
	pushes := *monorepoPushes
	if testkit.Full() {
		pushes *= 8
	}
	for range pushes {
		work.Push("+HEAD:refs/heads/main")
		var changed []string
		for _, name := range monorepoServices {
			fresh := freshBuild(t, work.Dir, name)
			if !maps.Equal(fresh, built[name]) {
				changed = append(changed, name)
				wantReleases[name]++
			}
			built[name] = fresh
		}
		diff := work.Git("diff", "--name-status", before, head)
		affected := strings.Fields(f.in(work.Dir, "affected", before, "-o", "name").stdout)
		slices.Sort(affected)
		if !slices.Equal(affected, changed) {
			t.Fatalf("affected lists %v, and Docker's builds of %v have changed, after\n%s", affected, changed, diff)
		}
		if started := f.runsStartedBy(head, len(monorepoServices)); started != len(changed) {
			t.Fatalf("%d runs have started for %v, after\n%s", started, changed, diff)
		}
		for _, name := range monorepoServices {
			got := f.releasedFiles(name, wantReleases[name])
			if !maps.Equal(got, built[name]) {
				t.Fatalf("the release of %s has\n%v\nand a fresh build has\n%v", name, got, built[name])
			}
		}
		before = head
		for range 1 + rnd.IntN(2) {
			head = randomCommit(t, work, rnd)
		}
	}
}

// randomCommit writes, deletes or renames one file.
func randomCommit(t *testing.T, work *forgetest.Clone, rnd *rand.Rand) string {
	t.Helper()
	name := monorepoPaths[rnd.IntN(len(monorepoPaths))]
	files := map[string]string{name: fmt.Sprint(rnd.Uint32())}
	old, err := os.ReadFile(filepath.Join(work.Dir, name))
	if err == nil && rnd.IntN(3) > 0 {
		files[name] = ""
		if rnd.IntN(2) == 0 {
			files[monorepoPaths[rnd.IntN(len(monorepoPaths))]] = string(old)
		}
	}
	return work.Commit("Change "+name, files)
}

// freshBuild returns the files of a service's image as the host's Docker builds it. Git selects the declared sources.
func freshBuild(t *testing.T, repo, name string) map[string]string {
	t.Helper()
	dir := t.TempDir()
	selection := map[string]string{"orders": "services/orders libs/money go.*"}[name]
	context := map[string]string{"orders-v2": "services/orders-v2"}[name]
	// The classic builder needs no plug-in, and reads only the context's ignore file.
	script := fmt.Sprintf(`set -ef; git -C %q archive HEAD %s | tar -x; file=services/%s/Dockerfile
[ ! -e $file.dockerignore ] || { cat $file.dockerignore; echo .dockerignore; } >.dockerignore
image=$(DOCKER_BUILDKIT=0 docker build --quiet --no-cache --file $file ./%s)
docker save --output image.tar $image; docker rmi $image`, repo, selection, name, context)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	image, err := tarball.ImageFromPath(filepath.Join(dir, "image.tar"), nil)
	if err != nil {
		t.Fatal(err)
	}
	files, err := unpackImage(image)
	if err != nil {
		t.Fatal(err)
	}
	return contentsOf(files)
}

func contentsOf(files imageFiles) map[string]string {
	contents := map[string]string{}
	for path, file := range files {
		if file.content != "" {
			contents[path] = file.content
		}
	}
	return contents
}

// runsStartedBy waits until all links have processed a commit, and counts its runs.
func (f *fleet) runsStartedBy(commit string, links int) (runs int) {
	f.t.Helper()
	f.eventually("every link has processed "+commit, func() bool {
		var list struct {
			Deliveries []struct {
				SHA  string
				Runs []string
			}
		}
		err := f.api().call("RepoService/ListDeliveries", args{}, &list)
		seen := 0
		runs = 0
		for _, d := range list.Deliveries {
			if d.SHA == commit {
				seen++
				runs += len(d.Runs)
			}
		}
		return err == nil && seen == links
	})
	return runs
}

// releasedFiles waits until a service's latest release has a number, and returns the files of its image.
func (f *fleet) releasedFiles(name string, number int) map[string]string {
	f.t.Helper()
	var list struct {
		Releases []struct{ Name, Image string }
	}
	f.eventually(fmt.Sprintf("the latest release of %s is r%d", name, number), func() bool {
		err := f.api().call("HostingService/ListReleases", args{"service": name}, &list)
		return err == nil && len(list.Releases) > 0 && list.Releases[0].Name == fmt.Sprint("r", number)
	})
	return contentsOf(f.pushedFiles(strings.TrimPrefix(list.Releases[0].Image, ci.RegistryHost+"/default/")))
}
