//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// parityProbe prints what a container sees of its configuration and its peers.
const parityProbe = `echo "$SLIPWAY_SERVICE $SLIPWAY_ENVIRONMENT $SLIPWAY_RELEASE $COLOR ${#DB_URL}"
for peer in api billing vault; do echo "$peer: $(wget -qO- http://$peer/cgi-bin/caller 2>&1)"; done
test -e /var/run/docker.sock || echo no socket
grep CapEff /proc/self/status`

// parityService is the file of a service that answers with its name and its caller, and with
// the output of parityProbe.
func parityService(name, more string) string {
	script := `mkdir -p /www/cgi-bin; cd /www/cgi-bin
cgi() { printf '#!/bin/sh\necho Content-Type: text/plain; echo\n%s\n' "$2" > $1; chmod +x $1; }
cgi caller 'echo $SLIPWAY_SERVICE called by $HTTP_SLIPWAY_CALLER'; cgi probe "$PROBE"
exec httpd -f -p 8080 -h /www`
	return fmt.Sprintf(`service: %s
deploy:
  command: [sh, -c, %q]
  port: 8080
  health: { interval: 1s, healthy_after: 1s }
  stop: { signal: SIGKILL }
  env: { COLOR: blue, PROBE: %q }
%s`, name, script, parityProbe, more)
}

// One probe sees the same identity, peers and denials from a step as from the service.
func TestE2ERunsIn(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	f.must("tenant", "create", "bank", "--grant", "host_access")
	f.must("env", "create", "beta", "--tier", "development")
	f.must("env", "create", "prod", "--tier", "production")
	betaURL, prodURL := newCanary(), newCanary()+"-prod"
	f.feed(betaURL, "secret", "set", "db-url", "--environment", "beta")
	f.feed(prodURL, "secret", "set", "db-url", "--environment", "prod")
	api := parityService("api", "  secrets: [db-url]\npeers: [billing, bank/vault]\n"+
		"environments: { beta: { env: { DSN: 'url=${{ secrets.db-url }}' } } }\n")
	var deploys []interface{ end() result }
	for _, s := range []struct{ name, tenant, file string }{
		{"api", "default", api}, {"billing", "default", parityService("billing", "")}, {"vault", "bank", parityService("vault", "")},
	} {
		if err := os.WriteFile(f.path(s.name+".yaml"), []byte(s.file), 0o644); err != nil {
			t.Fatal(err)
		}
		deploys = append(deploys, f.begin("deploy", "beta", "-f", f.path(s.name+".yaml"), "--image", busybox, "--tenant", s.tenant, "--wait"))
	}
	for _, d := range deploys {
		if res := d.end(); res.code != 0 {
			t.Fatal(res)
		}
	}

	defaults := fmt.Sprintf("defaults: { image: %q, pull: never, timeout: 2m, docker: host }\n", busybox)
	r := f.wait(f.submit(defaults+`
steps:
  - id: probe
    runs_in: environment
    service: api
    run: |
      sh -c "$PROBE"
      echo ---
      wget -qO- http://api/cgi-bin/probe
  - { id: own, needs: [], runs_in: environment, service: api, env: { COLOR: red }, run: 'echo $COLOR $DB_URL ${AWS_ACCESS_KEY_ID:-no keys}' }
  - { id: value, needs: [], runs_in: environment, service: api, run: 'test "$DSN" = "url=$DB_URL" && echo $DSN' }
  - { id: ambiguous, needs: [], runs_in: environment, run: "true" }
  - { id: foreign, needs: [], runs_in: environment, service: vault, run: "true" }
`, "--environment", "beta").ID)
	r.ends(t, 1, "probe=passed own=passed value=passed ambiguous=failed(policy) foreign=failed(policy)")
	step, service, _ := strings.Cut(f.rawLog(r.ID+"/probe"), "---\n")
	want := "api beta r1 blue " + strconv.Itoa(len(betaURL)) + "\napi: api called by beta/api\nbilling: billing called by beta/api\n" +
		"vault: wget: server returned error: HTTP/1.1 403 Forbidden\nno socket\n"
	if step != service || !strings.HasPrefix(step, want) {
		t.Errorf("the step sees:\n%s\nthe service sees:\n%s\nwant:\n%s", step, service, want)
	}
	if log := f.rawLog(r.ID + "/value"); log != "***\n" {
		t.Errorf("the step printed %q for a value with a secret inside", log)
	}
	if log := f.rawLog(r.ID + "/own"); log != "red *** no keys\n" {
		t.Errorf("the step with its own variable printed %q", log)
	}

	// Production takes the step only after a deploy step of the same run.
	repo := f.newRepo(map[string]string{".slipway/service.yaml": api, ".slipway/workflow.yaml": defaults + fmt.Sprintf(`
steps:
  - { id: deploy, deploy: { environment: prod, image: %q } }
  - { id: after, runs_in: environment, run: 'echo ${#DB_URL} $(wget -qO- http://api/cgi-bin/caller)' }
`, busybox)})
	f.in(repo.dir, "run", "-o", "json").decode(t, &r)
	r = f.wait(r.ID)
	r.ends(t, 0, "deploy=passed after=passed")
	if log := f.rawLog(r.ID + "/after"); log != strconv.Itoa(len(prodURL))+" api called by prod/api\n" {
		t.Errorf("the step after the deployment printed %q", log)
	}
	r = f.wait(f.submit(defaults+`steps: [{ id: direct, runs_in: environment, run: "true" }]`, "--environment", "prod").ID)
	if s := r.step(t, "direct"); s.Reason != "policy" || !strings.Contains(s.Message, "prod is a production environment") || len(s.Attempts) != 0 {
		t.Errorf("a run for prod without a deploy step: %+v", s)
	}
	decisions := 0
	for _, e := range f.audit() {
		if e.Action == "step.runs_in" {
			decisions++
		}
	}
	if decisions != 7 {
		t.Errorf("the audit log has %d decisions, want 7", decisions)
	}
	f.eventually("the steps' containers are removed", func() bool { return len(f.containers("label=io.slipway.attempt")) == 0 })
}
