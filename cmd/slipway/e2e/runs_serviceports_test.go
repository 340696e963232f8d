//go:build e2e

package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EStepServicePorts runs two steps at once, whose services have the same ports of localhost.
func TestE2EStepServicePorts(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	id := f.submit(withStepImages(`
checkout: false
defaults: { image: "$BUSYBOX", pull: never, timeout: 5m, retry: [] }
steps:
  - id: test
    matrix: { user: ["0", "1000"] }
    user: "${{ matrix.user }}"
    services:
      - id: web
        image: $BUSYBOX
        pull: never
        command: [sh, -c, "mkdir /www; echo web of ${{ matrix.user }} >/www/index.html; seq 500000 >/www/long; sleep 3; exec httpd -f -h /www"]
        ready: { tcp: 80 }
        ports: [80, "8080:80/tcp", "8081:81"]
    run: |
      test "$(wget -qO- http://localhost:8080/long | md5sum)" = "$(seq 500000 | md5sum)"
      if wget -qO- http://127.0.0.1:8081; then exit 1; fi
      echo "got $(wget -qO- http://127.0.0.1) and $(printf 'GET / HTTP/1.0\r\n\r\n' | nc localhost 8080 | tail -n 1)"
      test "$MATRIX_USER" = 0 || sleep 600
`)).ID
	for _, user := range []string{"0", "1000"} {
		want := "got web of " + user + " and web of " + user
		f.eventually("the log has: "+want, func() bool { return strings.Contains(f.do("logs", id+"/test-"+user).stdout, want) })
	}
	f.eventually("the running step no longer waits for its service", func() bool {
		var run struct {
			Steps []struct{ State, Note string }
		}
		err := json.Unmarshal([]byte(f.must("runs", "show", id, "-o", "json").stdout), &run)
		return err == nil && run.Steps[1].State == "running" && run.Steps[1].Note == ""
	})
	f.must("runs", "cancel", id, "--hard")
	f.wait(id)
}
