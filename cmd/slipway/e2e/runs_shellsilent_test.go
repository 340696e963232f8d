//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
)

// A debug run whose command passes leaves the commit's failed status as it is, and sends no notification.
func TestE2EDebugRunReportsNothing(t *testing.T) {
	t.Parallel()
	var bodies sync.Map
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies.Store(string(body), true)
	}))
	t.Cleanup(receiver.Close)
	notified := func(run string) bool {
		for body := range bodies.Range {
			if strings.Contains(body.(string), run) {
				return true
			}
		}
		return false
	}
	server := githubtest.Start(t, githubtest.App)
	f := startFleet(t, noDocker())
	f.feed("signing-key", "secret", "set", "webhook-signing-key")
	p := newProject(t, f, server, server.Config())
	failsOnce := strings.NewReplacer("RECEIVER", receiver.URL, "MARKER", f.path("marker")).Replace(`
on: push
steps: [{ id: s, executor: process, run: "[ -e MARKER ] || { touch MARKER; exit 1; }" }]
notify: [{ webhook: "RECEIVER" }]
`)
	commit := p.push("main", map[string]string{".slipway/ci.yaml": failsOnce})
	p.awaitStatus(commit, "ci (push)", "failure")
	original := p.onlyRun(commit).ID
	f.eventually("the failure is notified", func() bool { return notified(original) })
	before := server.Statuses(t, p.repo, commit)

	res := f.inStep(original+"/s", "echo inside", "inside\n")
	res.ends(t, 0, "the step passed")
	debug := f.debugRunIn(res.stderr).ID

	// The reports of a later run show that the senders have seen the end of the debug run.
	next := p.push("main", map[string]string{"file": "changed"})
	p.awaitStatus(next, "ci (push)", "success")
	later := p.onlyRun(next).ID
	f.eventually("the later run is notified", func() bool { return notified(later) })

	for _, status := range server.Statuses(t, p.repo, commit)[len(before):] {
		// The original's status may be repeated with more details.
		if status.State != "failure" || !strings.Contains(status.URL, original) {
			t.Errorf("the commit got the status %+v", status)
		}
	}
	queued := f.must("notification", "ls", debug, "-o", "name").stdout
	if queued != "" || notified(debug) {
		t.Errorf("the debug run has notifications; its outbox is %q", queued)
	}
}
