//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

const reportsWorkflow = `
name: ci
timeout: 2m
steps:
  - id: unit
    executor: process
    run: |
      echo '<checkstyle><file name="'$PWD'/a.go"><error line="3" message="unused"/></file></checkstyle>' > lint.xml
      echo '# Coverage' > note.md
      if [ -e MARKER ]; then echo '<testsuite name="cart"><testcase name="racy"/></testsuite>' > junit.xml; exit 0; fi
      touch MARKER
      echo '<testsuite name="cart"><testcase name="racy"><failure message="want 2"/></testcase></testsuite>' > junit.xml
      exit 1
    tests: [junit.xml, missing.xml]
    annotations: { checkstyle: lint.xml, markdown: note.md }
notify:
  - { webhook: "RECEIVER/hook" }
  - { slack: "#ci", if: run.fixed }
  - { webhook: "RECEIVER/protected", secret: release-key, events: step.failed }
`

func TestE2ETestReportsAndNotifications(t *testing.T) {
	t.Parallel()
	var up atomic.Bool
	var bodies sync.Map // the latest by path
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		body, _ := io.ReadAll(r.Body)
		bodies.Store(r.URL.Path, r.Header.Get("Webhook-Signature")+string(body))
	}))
	defer receiver.Close()
	f := startFleet(t)
	received := func(path, want string) {
		t.Helper()
		f.eventually(path+" to receive "+want, func() bool {
			body, ok := bodies.Load(path)
			return ok && strings.Contains(body.(string), want)
		})
	}
	expect := func(res result, wants ...string) {
		t.Helper()
		t.Log(res)
		for _, want := range wants {
			if !strings.Contains(res.stdout+res.stderr, want) {
				t.Errorf("the output lacks %q", want)
			}
		}
	}
	for args, value := range map[string]string{"webhook-signing-key": "key-one", "slack/ci": receiver.URL + "/slack", "release-key --protected": "key-two"} {
		cmd := f.command(append([]string{"secret", "set"}, strings.Fields(args)...)...)
		cmd.Stdin = strings.NewReader(value)
		if res := f.finish(cmd); res.code != 0 {
			t.Fatal(res)
		}
	}
	workflow := strings.NewReplacer("RECEIVER", receiver.URL, "MARKER", f.path("marker")).Replace(reportsWorkflow)
	run := strings.TrimSpace(f.submitText(workflow, "-o", "name").stdout)
	f.eventually("the first deliveries to fail", func() bool {
		out := f.must("notification", "ls", run).stdout
		return strings.Contains(out, "HTTP 503") && strings.Contains(out, "trust level member")
	})
	expect(f.must("tests"), "cart racy", "want 2", run+"/unit#1", "0 passed, 1 failed", "no file matches missing.xml")
	expect(f.must("annotations", run), "\na.go:3: error: unused", "# Coverage")

	f.restart()
	up.Store(true)
	received("/hook", `"state":"failed"`)
	f.must("runs", "retry", run, "--failed")
	received("/hook", `"fixed":true`)
	received("/hook", "v1,")
	received("/slack", "default/ci is fixed")
	expect(f.must("tests", run, "--result", "flaky"), "failed (flaky)", "passed (flaky)", run+"/unit#2")
	expect(f.must("notification", "ls", run), "delivered", "its condition is false")

	f.must("notification", "retry", strings.Fields(f.must("notification", "ls", run, "-o", "name").stdout)[0])
	expect(f.must("audit", "ls"), "notification.retry")
	if body, ok := bodies.Load("/protected"); ok {
		t.Errorf("a submitted run used a protected secret: %s", body)
	}
}
