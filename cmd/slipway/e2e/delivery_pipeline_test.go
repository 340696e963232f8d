//go:build e2e

package e2e

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// debProject is a service that a workflow installs from a .deb into $ROOT, which is a secret of each environment.
var debProject = map[string]string{
	"greeting": "one\n",
	".slipway/service.yaml": `service: tool
release: { workflow: build, artifacts: [package] }
deploy: { workflow: install, secrets: [ROOT] }
verify: smoke
environments: { prod: { approvals: { count: 1 } } }
pipeline: [beta, prod]
`,
	".slipway/build.yaml": `on: push
steps:
  - id: package
    executor: process
    run: |
      umask 022
      mkdir -p deb/DEBIAN && cp greeting deb/ && echo "$SLIPWAY_RUN_ID" > deb/build
      printf 'Package: tool\nVersion: 1\nArchitecture: all\nMaintainer: Test <test@example.com>\nDescription: test\n' > deb/DEBIAN/control
      chmod -R g-s deb && dpkg-deb --root-owner-group --build deb tool.deb
    artifacts: [{ paths: [tool.deb] }]
`,
	".slipway/install.yaml": `steps: [{ id: install, executor: process, checkout: false, run: 'dpkg-deb -x tool.deb "$ROOT"' }]`,
	".slipway/smoke.yaml":   `steps: [{ id: probe, executor: process, checkout: false, secrets: [ROOT], run: 'grep -v broken "$ROOT/greeting"' }]`,
}

// TestE2EPipeline follows a .deb from git push through beta and an approval to prod, and a broken one back out.
//
//test:suite e2e core
func TestE2EPipeline(t *testing.T) {
	t.Parallel()
	needs.Program(t, "dpkg-deb")
	f := startFleet(t, noDocker())
	work := forgetest.NewClone(t, f.path("origin.git"))
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", f.path("origin.git"))
	f.must("env", "create", "beta", "--tier", "development")
	f.must("env", "create", "prod", "--tier", "production")
	for _, name := range []string{"beta", "prod"} {
		f.pipe(f.path(name), "secret", "set", "ROOT", "--environment", name)
	}
	f.must("repo", "link", f.path("origin.git"), "--poll", "1s")
	shows := func(r result, code int, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
				t.Fatalf("want exit code %d and %q: %v", code, text, r)
			}
		}
	}
	installed := func(environment, file string) string {
		text, _ := os.ReadFile(filepath.Join(f.path(environment), file))
		return strings.TrimSpace(string(text))
	}
	promotionOf := func(environment, release string) (id string) {
		t.Helper()
		f.eventually(release+" reaches the gates of "+environment, func() bool {
			var list struct {
				Promotions []struct{ ID, Release string }
			}
			f.must("promotion", "ls", environment, "-o", "json").decode(t, &list)
			if len(list.Promotions) > 0 && list.Promotions[0].Release == release {
				id = list.Promotions[0].ID
			}
			return id != ""
		})
		return id
	}
	push := func(message string, files map[string]string) string {
		commit := work.Commit(message, files)
		work.Push("refs/heads/main")
		return commit
	}

	first := push("Add the tool", debProject)
	shows(f.do("promotion", "show", promotionOf("beta", "r1"), "--wait"), 0, "deployed and verified")
	waiting := promotionOf("prod", "r1")
	shows(f.do("promote", "prod", "--plan"), 1, "0 of 1 approvals", "can approve", first[:12], "Add the tool")
	shows(f.do("promotion", "approve", waiting), exitRefused, "only a signed-in user")
	reviewer := f.signedIn("rita")
	reviewer.slipway(0, "succeeded", "promotion", "approve", waiting, "--wait")
	if installed("prod", "greeting") != "one" || installed("prod", "build") == "" || installed("prod", "build") != installed("beta", "build") {
		t.Fatalf("prod has %q of build %q, and beta has build %q", installed("prod", "greeting"), installed("prod", "build"), installed("beta", "build"))
	}

	push("Break the greeting", map[string]string{"greeting": "broken\n"})
	shows(f.do("promotion", "show", promotionOf("beta", "r2"), "--wait"), 1, "step probe failed", "rolled back to r1")
	if got := installed("beta", "greeting"); got != "one" {
		t.Fatalf("after the rollback beta has %q", got)
	}
	shows(f.do("promote", "prod", "--release", "r2"), 1, "not verified in beta")

	push("Fix the greeting", map[string]string{"greeting": "two\n"})
	promotionOf("beta", "r3")
	shows(f.do("pipeline", "ls"), 0, "on hold in beta")
	shows(f.do("promote", "beta", "--wait"), 0, "r3 to beta: succeeded")
	shows(f.do("release", "block", "r3", "--reason", "wrong greeting"), 0, "still runs in beta")
	shows(f.do("promote", "prod", "--plan"), 1, "wrong greeting", "Commits since r1", "Break the greeting", "Fix the greeting")
	shows(f.do("pipeline", "metrics", "--environment", "beta"), 0, "67% (2 of 3)")
	shows(f.do("trace", first), 0, "approved by rita")
}

// TestE2EDeployStep deploys a work tree's service file and fails with the reason of a failed rollout.
func TestE2EDeployStep(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	f.must("env", "create", "beta", "--tier", "development")
	work := forgetest.NewClone(t, f.path("unused.git"))
	file := func(page string) string { return "service: web\n" + pageServer + "  env: { PAGE: " + page + " }\n" }
	work.Commit("Add the service", map[string]string{
		".slipway/service.yaml": file("one"),
		".slipway/ship.yaml": `steps:
  - { id: image, executor: process, outputs: [ref], run: 'echo ref=` + busybox + ` >> "$SLIPWAY_REPORT_DIR/outputs"' }
  - { id: ship, deploy: beta, image: "${{ steps.image.outputs.ref }}" }
  - { id: tell, executor: process, run: 'echo "at=$STEP_SHIP_URL"' }
`,
	})
	work.Git("remote", "remove", "origin")
	r := f.in(work.Dir, "run", "ship", "--follow")
	_, url, found := strings.Cut(r.stdout, "at=http")
	if r.code != 0 || !found || servedAt(t, "http"+strings.Fields(url)[0]) != "one" {
		t.Fatal(r)
	}
	if err := os.WriteFile(filepath.Join(work.Dir, ".slipway/service.yaml"), []byte(file("crash")), 0o644); err != nil {
		t.Fatal(err)
	}
	if r := f.in(work.Dir, "run", "ship", "--local", "--follow"); r.code != 1 || !strings.Contains(r.stdout+r.stderr, "cannot serve this page") {
		t.Fatal(r)
	}
}

// signedIn returns a local user with the role member, whose CLI is signed in.
func (f *fleet) signedIn(name string) *person {
	f.t.Helper()
	var link struct{ URL string }
	if err := json.Unmarshal([]byte(f.must("user", "link", name, "-o", "json").stdout), &link); err != nil {
		f.t.Fatal(err)
	}
	f.must("member", "add", name, "--tenant", "default")
	p := newPerson(f.t.(*testing.T), f.bin, f.URL)
	p.Open(link.URL)
	p.rpc(http.StatusOK, name, "SessionService/GetCurrentUser", `{}`)
	p.login()
	return p
}
