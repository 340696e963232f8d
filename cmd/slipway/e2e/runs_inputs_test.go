//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestE2EInputs(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	repo := f.newRepo(map[string]string{".slipway/workflow.yaml": `
defaults: { executor: process, timeout: 5m }
steps:
  - id: build
    run: mkdir -p site/n; cd site; seq 1200 | split -l 1 -a 3 - n/; echo 'echo it runs' > tool; chmod 755 tool; touch private.env
    artifacts: [site, "!**/*.env"]
  - id: cross
    matrix: { os: [a, b] }
    run: echo "$MATRIX_OS" > "$MATRIX_OS.bin"
    artifacts: { name: binaries, paths: ["*.bin"] }
  - id: use
    needs: []
    inputs: [build, cross]
    run: echo $(site/tool) $(cat site/n/* | wc -l) $(cat a.bin b.bin) $(ls site)
`})
	var r *runJSON
	f.in(repo.dir, "run", "-o", "json").decode(t, &r)
	if r = f.wait(r.ID); r.State != "passed" || !strings.Contains(f.rawLog(r.ID+"/use"), "it runs 1200 a b n tool\n") {
		t.Fatalf("the run %s\n%s", r.State, f.allLogs(r))
	}
	dir := t.TempDir()
	if res := f.in(dir, "artifact", "get", r.ID, "site/"); res.code != 0 {
		t.Fatal(res)
	}
	if res := f.in(dir, "artifact", "get", r.ID, "site/tool"); res.code != 0 {
		t.Fatal(res)
	}
	if files, err := os.ReadDir(dir + "/site/n"); len(files) != 1200 {
		t.Errorf("artifact get fetched %d files, %v", len(files), err)
	}
	for _, name := range []string{"tool", "site/tool"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode()&0o100 == 0 {
			t.Errorf("%s is not executable: %v", name, err)
		}
	}
	if res := f.in(dir, "artifact", "get", r.ID, "sit"); res.code != 5 {
		t.Errorf("a path that does not exist: %s", res)
	}
}

func TestE2EArtifactExpiry(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	r := f.passes(`
defaults: { executor: process, timeout: 5m }
steps:
  - id: build
    run: mkdir out tmp; touch out/old out/fresh out/kept tmp/old
    artifacts: [{ paths: ["*/old"], expire: 1ms }, { paths: [out/fresh], expire: 30d }, { paths: [out/kept] }]
  - { id: use, inputs: [build], run: test -e out/old }
`)
	list := f.must("artifact", "ls", r.ID).stdout
	for _, row := range []string{`SHA256 +EXPIRES`, `out/old .* expired`, `out/fresh .* \d{4}-\d\d-\d\d \d\d:\d\d:\d\d`, `out/kept .* never`} {
		if !regexp.MustCompile(row).MatchString(list) {
			t.Errorf("no row matches %q:\n%s", row, list)
		}
	}
	dir := t.TempDir()
	for _, expired := range []string{"out/old", "tmp"} {
		if res := f.in(dir, "artifact", "get", r.ID, expired); res.code != 5 || !strings.Contains(res.stderr, "/old of step build expired at ") {
			t.Errorf("the download of %s: %s", expired, res)
		}
	}
	res := f.in(dir, "artifact", "get", r.ID, ".")
	if files, _ := filepath.Glob(dir + "/*/*"); res.code != 0 || !slices.Equal(files, []string{dir + "/out/fresh", dir + "/out/kept"}) {
		t.Errorf("downloaded %v: %s", files, res)
	}
}

// A named user owns the workspace, its inputs and the directories above its caches.
func TestE2ENamedUserOwnsFiles(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	name := fmt.Sprintf("slipway-e2e/named:%d", os.Getpid())
	script := `id=$(docker create "$1"); trap 'docker rm "$id" > /dev/null' EXIT; docker commit --change 'USER user' "$id" "$2"`
	if out, err := exec.Command("sh", "-ec", script, "sh", busybox, name).CombinedOutput(); err != nil {
		t.Fatalf("cannot create the image %s: %v\n%s", name, err, out)
	}
	t.Cleanup(func() { docker(t, "image", "rm", name) })
	f := startFleet(t)
	repo := f.newRepo(map[string]string{"tracked": "1", ".slipway/workflow.yaml": fmt.Sprintf(`
defaults: { image: %q, pull: never, timeout: 2m }
steps:
  - id: one
    cache: { path: ~/.cache/tool, key: k }
    run: echo cached > ~/.cache/tool/f; mkdir ~/.cache/other; touch built; chmod 640 built
    artifacts: [built]
  - id: two
    inputs: [one]
    cache: { path: $HOME/.npm, key: k }
    run: echo $(cat ~/.npm/f) $(stat -c '%%U %%a' . tracked built)
`, name)})
	var r *runJSON
	f.in(repo.dir, "run", "-o", "json").decode(t, &r)
	if r = f.wait(r.ID); r.State != "passed" || !strings.Contains(f.rawLog(r.ID+"/two"), "cached user 755 user 755 user 640") {
		t.Fatalf("the run %s\n%s", r.State, f.allLogs(r))
	}
	f.nothingLeft()
}
