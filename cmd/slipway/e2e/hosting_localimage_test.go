//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ELocalImageLastsAsLongAsItsRelease deploys images that are in no registry, and builds each under the same name.
//
//test:suite e2e core-docker20
func TestE2ELocalImageLastsAsLongAsItsRelease(t *testing.T) {
	t.Parallel()
	client := needs.Program(t, "/usr/bin/docker") // Debian's client uses BuildKit without a plugin
	f := startPageFleet(t)
	name := "localhost/app-" + id.New()
	build := func(page string) (image string) {
		t.Helper()
		cmd := exec.Command(client, "build", "-q", "--label", "test="+name, "-t", name, "-")
		cmd.Env = append(os.Environ(), "DOCKER_BUILDKIT=1")
		cmd.Stdin = strings.NewReader("FROM " + busybox + "\nENV PAGE=" + page + "\n")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("cannot build: %v\n%s", err, out)
		}
		image = strings.TrimSpace(docker(t, "inspect", "-f", "{{.Id}}", name))
		t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", image).Run() })
		return image
	}
	file := f.write("web.yaml", "service: web\n"+pageServer)
	serves := func(page string, command ...string) {
		t.Helper()
		f.must(append(command, "--wait")...)
		var s struct{ URL string }
		f.must("service", "show", "beta", "-o", "json").decode(t, &s)
		got := servedAt(t, s.URL)
		if got != page {
			t.Fatalf("after %q, the service answers %q, want %q", command, got, page)
		}
	}
	exists := func(image string) bool { return exec.Command("docker", "image", "inspect", image).Run() == nil }
	f.must("env", "create", "beta", "--tier", "development")

	first := build("one")
	serves("one", "deploy", "beta", "--file", file, "--image", name)
	second := build("two")
	serves("one", "service", "restart", "beta")
	serves("two", "deploy", "beta", "--file", file, "--image", name)
	build("three")
	f.eventually("the first image has no container", func() bool { return len(f.containers("ancestor="+first)) == 0 })
	docker(t, "image", "prune", "--force", "--filter", "label=test="+name)
	serves("one", "rollback", "beta")
	serves("two", "deploy", "beta", "--release", "r2")

	f.eventually("no instance keeps the first release", func() bool { return f.do("release", "rm", "r1", "--service", "web", "--yes").code == 0 })
	serves("two", "service", "restart", "beta") // the end of an instance starts a check
	f.eventually("the host has deleted the image of the deleted release", func() bool { return !exists(first) })
	if !exists(second) {
		t.Error("the image of the current release is gone")
	}
}

// TestE2EDeployStepUsesTheRunsImage moves each name, as another branch would, between a run's build and its deploy step.
func TestE2EDeployStepUsesTheRunsImage(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t)
	f.must("env", "create", "beta", "--tier", "development")
	name := "localhost/app-" + id.New()
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", name).Run() })
	build := func(page, tag string) string {
		return `printf "FROM ` + busybox + `\nENV PAGE=` + page + `\n" | docker build -q -t ` + tag + ` -`
	}
	const push = `; docker --config $SLIPWAY_REGISTRY_CONFIG push -q $SLIPWAY_REGISTRY/web:ci`
	work := forgetest.NewClone(t, f.path("unused.git"))
	workflow := func(own, other, image string) string {
		return `defaults: { executor: process }
steps:
  - { id: build, docker: host, run: '` + own + `' }
  - { id: other, needs: [], docker: host, run: 'until [ -e ` + f.path("built") + ` ]; do sleep 0.1; done; ` + other + `; mv ` + f.path("built") + ` ` + f.path("moved") + `' }
  - { id: wait, needs: [build], run: 'touch ` + f.path("built") + `; until rm ` + f.path("moved") + ` 2>/dev/null; do sleep 0.1; done' }
  - { id: ship, needs: [wait], deploy: beta, image: "` + image + `" }
`
	}
	work.Commit("Add the service", map[string]string{
		".slipway/service.yaml": "service: web\n" + pageServer,
		".slipway/built.yaml":   workflow(build("built", name), build("other", name), name),
		".slipway/pushed.yaml": workflow(build("pushed", "$SLIPWAY_REGISTRY/web:ci")+push, build("other", "$SLIPWAY_REGISTRY/web:ci")+push,
			"registry.slipway.internal/default/web:ci"),
	})
	work.Git("remote", "remove", "origin")
	for _, page := range []string{"built", "pushed"} {
		r := f.in(work.Dir, "run", page, "--follow")
		if r.code != 0 {
			t.Fatal(r)
		}
		var s struct{ URL string }
		f.must("service", "show", "beta", "--service", "web", "-o", "json").decode(t, &s)
		got := servedAt(t, s.URL)
		if got != page {
			t.Errorf("the service answers %q, want %q", got, page)
		}
	}
}
