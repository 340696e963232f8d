package spec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

func parseStepServices(text string) (*ci.Workflow, string) {
	w, problems := Parse([]byte("timeout: 5m\n"+text), Options{File: "w.yaml"})
	return w, fmt.Sprintf("%+v", problems)
}

func TestStepServiceSpellings(t *testing.T) {
	t.Parallel()
	want := []ci.StepService{{ID: "redis", Image: "example.com:5000/lib/redis:8", Pull: ci.PullIfNotPresent, Ready: ci.Readiness{Timeout: time.Minute}}}
	for _, form := range []string{`%q`, `[%q]`, `{ image: %q }`, `[{ id: redis, image: %q }]`, `{ redis: %q }`, `{ redis: { image: %q } }`} {
		w, problems := parseStepServices(`steps: [{ image: "a:1", services: ` + fmt.Sprintf(form, want[0].Image) + ` }]`)
		if w == nil || !reflect.DeepEqual(w.Steps[0].Services, want) {
			t.Errorf("%s: %+v %s", form, w, problems)
		}
	}
}

func TestStepServiceKeys(t *testing.T) {
	t.Parallel()
	w, problems := parseStepServices(`
services: ["redis:8"]
defaults: { image: "a:1" }
steps:
  - id: own
    matrix: { pg: ["17"] }
    services:
      db:
        image: postgres:${{ matrix.pg }}
        pull: never
        entrypoint: [start]
        command: postgres -c fsync=off
        env: [A=1]
        secrets: { PASSWORD: db }
        resources: { cpu: 0.5, memory: 1Gi }
        ready: { cmd: pg_isready -q, timeout: 2m }
  - { id: inherits }
  - { id: none, services: [] }
  - { id: process, executor: process, run: x }
  - { id: offline, network: none }
  - { id: approve, block: Ship }
`)
	if w == nil {
		t.Fatal(problems)
	}
	want := []ci.StepService{{
		ID: "db", Image: "postgres:17", Pull: ci.PullNever, Entrypoint: []string{"start"}, Command: []string{"postgres", "-c", "fsync=off"},
		Env: map[string]string{"A": "1"}, Secrets: []ci.SecretRef{{Name: "db", Env: "PASSWORD"}}, Resources: ci.Resources{MilliCPU: 500, Memory: 1 << 30},
		Ready: ci.Readiness{Command: scriptshell.ForProbe("pg_isready -q"), Timeout: 2 * time.Minute},
	}}
	if got := w.Steps[0].Services; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	for _, s := range w.Steps[1:] {
		if (len(s.Services) == 1) != (s.ID == "inherits") {
			t.Errorf("step %s has services %+v", s.ID, s.Services)
		}
	}
}

func TestStepServiceErrors(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		`services: [{ id: db }]`:                                                   "needs an image",
		`services: { db: }`:                                                        "needs an image",
		`services: ["r:1", "r:2"]`:                                                 "two services have the id r",
		`services: ["r.x:1"]`:                                                      "needs an id",
		`services: { localhost: "r:1" }`:                                           "cannot have the id localhost",
		`services: { db: { id: x, image: "r:1" } }`:                                "already names the service",
		`services: [{ image: "r:1", ports: [53/udp] }]`:                            "not a TCP port",
		`services: [{ image: "r:1", ports: ["1:65536"] }]`:                         "not a TCP port",
		`services: [{ image: "r:1", ports: 1 }, { image: "s:1", ports: ["1:2"] }]`: "already has port 1",
		`services: [{ image: "r:1", command: "a 'b c'" }]`:                         "list of arguments",
		`services: [{ image: "r:1", command: ["${{ run.sha }}"] }]`:                "only matrix and with",
		`services: [{ image: "r:1", env: { A: "${{ params.x }}" } }]`:              "A: ",
		`services: [{ image: "r:1", ready: { cmd: x, tcp: 1 } }]`:                  "not both",
		`services: [{ image: "r:1", ready: { tcp: 70000 } }]`:                      "65535",
		`services: [{ image: "r:1", ready: { timeout: 2h } }]`:                     "between 1s and 30m",
		`services: [{ image: "r:1", secrets: { A: { file: true } } }]`:             "variables only",
		`services: [{ image: "r:1", secrets: [A], env: { A: x } }]`:                "both env and secrets",
		`services: [a, b, c, d, e, f, g, h, i, j, k]`:                              "at most 10",
		`services: ["r:1"], network: none`:                                         "network: none",
		`services: ["r:1"], executor: process`:                                     "runs as a process",
	} {
		if w, problems := parseStepServices(`defaults: { image: "a:1" }` + "\nsteps: [{ run: x, " + keys + " }]"); w != nil || !strings.Contains(problems, want) {
			t.Errorf("%s: want %q, got %s", keys, want, problems)
		}
	}
}
