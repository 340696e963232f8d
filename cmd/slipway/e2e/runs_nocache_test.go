//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// stampDockerfile follows a FROM line. Its page changes whenever its RUN is executed.
const stampDockerfile = `
RUN mkdir /www && cat /proc/sys/kernel/random/uuid > /www/index.html
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
`

func TestE2ENoCache(t *testing.T) {
	t.Parallel()
	f := startPageFleet(t)
	code := f.newRepo(map[string]string{
		"Dockerfile":            "FROM " + f.pushBusybox("default") + stampDockerfile,
		".slipway/service.yaml": "service: site\nbuild: .\npipeline: [dev]\n" + quickDeploy,
		".slipway/child.yaml":   "steps: [{ id: image, build: { name: site } }]",
		".slipway/parent.yaml": `
steps:
- id: generate
  executor: process
  run: |
    echo '- { id: image, build: { name: site } }' | slipway step upload
- { id: call, trigger: { workflow: child } }
`,
	})
	var site struct{ URL, Release string }
	up := func(flags ...string) string {
		f.in(code.dir, append([]string{"up", "-o", "json"}, flags...)...).want(t, 0).decode(t, &site)
		return servedAt(t, site.URL)
	}
	first := up()
	if up() != first {
		t.Fatal("the second build did not use the cache")
	}
	fresh := up("--no-cache")
	if fresh == first {
		t.Error("up --no-cache served the cached layer")
	}
	if up() != fresh {
		t.Error("the build after --no-cache did not use the new layer")
	}

	// A linked service's current commit is built again, released and deployed.
	f.must("repo", "link", code.dir)
	release := func(flags ...string) string {
		var run runJSON
		f.must(append([]string{"run", "service", "--repo", code.dir, "--ref", "main", "-o", "json"}, flags...)...).decode(t, &run)
		f.wait(run.ID)
		f.eventually("the run's release serves", func() bool {
			f.must("service", "show", "dev", "-o", "json").decode(t, &site)
			return strings.Contains(f.must("release", "show", site.Release).stdout, run.ID)
		})
		return servedAt(t, site.URL)
	}
	cached := release()
	if release("--no-cache") == cached {
		t.Error("run --repo --no-cache released the cached layer")
	}

	images := map[string]bool{}
	wantNewImage := func(what, id string) *runJSON {
		r := f.wait(id)
		image := r.step(t, "image").Outputs["ref"]
		if r.State != "passed" || images[image] {
			t.Fatalf("%s has %s with the image %s\n%s", what, r.State, image, f.allLogs(r))
		}
		images[image] = true
		return r
	}
	start := func(args ...string) string {
		return strings.TrimSpace(f.in(code.dir, append([]string{"run", "--quiet"}, args...)...).want(t, 0).stdout)
	}
	wantNewImage("a cached run", start("child"))
	parent := wantNewImage("a generated step", start("parent", "--no-cache"))
	child := wantNewImage("a child run", parent.step(t, "call").Outputs["run"])
	f.must("step", "retry", child.ID+"/image")
	wantNewImage("a retry", child.ID)
	f.must("runs", "show", child.ID).want(t, 0, "--no-cache")
}
