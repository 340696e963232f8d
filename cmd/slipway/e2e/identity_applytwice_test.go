//go:build e2e

package e2e

import (
	"fmt"
	"net/http/cgi"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EApplyTwice runs a configuration script twice. The second time, each line succeeds, says that it
// has changed nothing, and leaves no audit entry.
func TestE2EApplyTwice(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	s := c.add("z", 1)
	s.ready()
	setup := exec.Command("sh", "-ec", `git init -qb main repo; git -C repo -c user.name=a -c user.email=a@example.invalid commit -qm a --allow-empty
		mkdir -p c0/scalers; echo '#!/bin/sh' >c0/scalers/none; chmod 755 c0/scalers/none`)
	setup.Dir = c.home
	if out, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	git := httptest.NewServer(&cgi.Handler{
		Path: needs.Program(t, "git"), Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + c.home, "GIT_HTTP_EXPORT_ALL=1"},
	})
	defer git.Close()
	c.must(s.URL, "user", "link", "ann")
	apply := func(line, input string, want bool) {
		t.Helper()
		cmd := exec.Command(c.bin, append(strings.Fields(line), "-o", "json")...)
		cmd.Env = c.environ(s.URL)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), fmt.Sprintf(`"changed": %t`, want)) {
			t.Errorf("%s: %v, want changed to be %t:\n%s", line, err, want, out)
		}
	}
	script := []string{
		"tenant create shop",
		"tenant grant shop docker_raw",
		"tenant quota shop --max-queued 500",
		"tenant quota shop --cpu 4 --images 1Gi --backups 2Gi",
		"tenant template --max-running 3",
		"tenant domain reserve shop shop.example.com",
		"member add ann --tenant shop",
		"pool create builders --shared",
		"pool scale builders --command none --max 1",
		"env create beta",
		"env set beta --domain beta.example.com",
		"env set beta --tls-cert PAIR --tls-key PAIR",
		"secret set TOKEN",
		"secret set TOKEN --environment beta",
		"variable set REGION north",
		"repo link " + git.URL + "/repo",
	}
	pair := loopbackCertificate(t)
	var audits []string
	for _, first := range []bool{true, false} {
		for _, line := range script {
			apply(strings.ReplaceAll(line, "PAIR", pair), "the-same-value", first)
		}
		audits = append(audits, c.must(s.URL, "audit", "-o", "json"))
	}
	if audits[0] != audits[1] {
		t.Errorf("the second time was audited:\n%s", audits[1])
	}
	apply("secret set TOKEN --protected", "the-same-value", true)
	apply("secret set TOKEN", "another-value", true)
	for _, line := range []string{"tenant create shop --max-queued 7", "env create beta --domain other.example.com"} {
		out, code := c.slipway(s.URL, strings.Fields(line)...)
		if code == 0 || !strings.Contains(out, "already") {
			t.Errorf("%s: exit code %d: %s", line, code, out)
		}
	}
}
