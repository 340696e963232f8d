//go:build e2e && compat

package e2e

import (
	"os"
	"regexp"
	"strings"
	"syscall"
)

// secretWorkflow passes only if its step receives the secret.
func secretWorkflow(agent string) string {
	return head + `steps: [{ id: s, tags: { host: ` + agent + ` }, secrets: [KEY], run: 'test "$KEY" = open-sesame' }]`
}

func setSecret(f *fleet) result {
	f.t.Helper()
	cmd := f.command("secret", "set", "KEY", "--timeout", "20s")
	cmd.Stdin = strings.NewReader("open-sesame")
	return f.finish(cmd)
}

// refusal matches an error that explains a feature is too new. "Not available yet" is
// how a coordinator of the release rejects a workflow key.
var refusal = regexp.MustCompile(`(?i)upgrade|not available yet`)

// refusesNewFeatures checks that, with an old coordinator as a member, features that
// it cannot read are refused through every coordinator and halt none.
func (u *upgrade) refusesNewFeatures() {
	u.t.Helper()
	for i, s := range u.c.seats {
		f := u.cli(u.current, s)
		for _, res := range []result{
			setSecret(f),
			f.do("run", "-f", f.workflow(secretWorkflow("h1")), "--timeout", "20s"),
			f.do("tenant", "create", "guests", "--restricted", "--timeout", "20s"),
		} {
			if res.code == 0 || !refusal.MatchString(res.stderr) {
				u.t.Errorf("coordinator %d gives no clear refusal: %s", i, res)
			}
		}
	}
	u.healthy()
}

// needsNewAgent checks that a step with secrets runs on an upgraded agent and is not
// placed on an old one. It returns the waiting run.
func (u *upgrade) needsNewAgent(f *fleet, upgraded, old string) string {
	u.t.Helper()
	if res := setSecret(f); res.code != 0 {
		u.t.Fatal(res)
	}
	f.must("tenant", "create", "guests", "--restricted") // which the refusals did not create
	waiting := f.submit(secretWorkflow(old)).ID
	f.passes(secretWorkflow(upgraded))
	f.eventually("step why asks for an agent upgrade", func() bool {
		return strings.Contains(f.must("step", "why", waiting+"/s").stdout, "slipway agent upgrade")
	})
	u.works(u.release, u.c.seats[0], old) // the old agent has free slots
	if step := f.show(waiting).step(u.t, "s"); step.State != "queued" || len(step.Attempts) != 1 || step.last(u.t).Agent != "" {
		u.t.Errorf("a step with secrets was placed on an old agent: %+v", step)
	}
	return waiting
}

// refusesDowngrade checks that the release exits with a remedy once the state holds a
// newer feature, and leaves the data directory usable.
func (u *upgrade) refusesDowngrade(s *seat) {
	u.t.Helper()
	s.end(syscall.SIGTERM)
	s.start()
	u.c.eventually("the release exits", s.proc.Exited)
	code := s.end(syscall.SIGKILL)
	if log, err := os.ReadFile(s.dir + ".log"); err != nil || code == 0 || !strings.Contains(string(log), "or a later one here") {
		u.t.Errorf("the release exited with %d and does not name the version to start (%v)", code, err)
	}
	u.launch(s, u.current)
}
