package spec

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestRunsInDropsDefaultsOfBuildHosts(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`
params: { pr: { default: "1" } }
defaults: { image: "a:1", docker: host, services: ["redis:8"], queue: builds, tags: { size: large } }
steps:
  - { runs_in: environment, service: api, sandbox: "pr-${{ params.pr }}" }
  - { runs_in: environment, queue: edge, s3: true }
`)
	if w == nil {
		t.Fatal(problems)
	}
	s := w.Steps[0]
	if s.RunsIn != ci.RunsInEnvironment || s.TargetService != "api" || s.TargetSandbox != "pr-${{ params.pr }}" ||
		s.NeedsHost() || s.Services != nil || s.Queue != "" || s.Tags != nil || s.S3 {
		t.Errorf("got %+v", s)
	}
	if s := w.Steps[1]; s.Queue != "edge" || !s.S3 {
		t.Errorf("got %+v", s)
	}
}

func TestRunsInErrors(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`runs_in: beta`:                           "environment",
		`service: api`:                            "service needs runs_in",
		`sandbox: pr-1`:                           "sandbox needs runs_in",
		`runs_in: environment, service: A_B`:      "invalid service name",
		`runs_in: environment, docker: host`:      "no access to the Docker engine",
		`runs_in: environment, docker: raw`:       "no access to the Docker engine",
		`runs_in: environment, network: none`:     "its service's network",
		`runs_in: environment, services: ["r:1"]`: "cannot have services",
		`runs_in: environment, executor: process`: "cannot run as a process",
	} {
		if w, problems := parseStepServices(`defaults: { image: "a:1" }` + "\nsteps: [{ run: x, " + keys + " }]"); w != nil || !strings.Contains(problems, want) {
			t.Errorf("%s: want %q, got %s", keys, want, problems)
		}
	}
}

func TestAllowTenants(t *testing.T) {
	t.Parallel()
	const head = "service: api\nrelease: { workflow: build, image: \"${{ steps.image.outputs.ref }}\" }\ndeploy: { port: 80 }\nenvironments:\n"
	f, problems := ParseService([]byte(head+"  sandbox: { from: pull_request, allow_tenants: [bank] }"), Options{})
	if f == nil || fmt.Sprint(f.For("sandbox").Sandbox.AllowTenants) != "[bank]" {
		t.Errorf("got %+v, %v", f, problems)
	}
	if f, problems = ParseService([]byte(head+"  beta: { allow_tenants: [bank] }"), Options{}); f != nil || !strings.Contains(fmt.Sprint(problems), "only to sandboxes") {
		t.Errorf("got %+v, %v", f, problems)
	}
}
