//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"regexp"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ETryOnATerminal checks the output for a person, and the life of the fleet that such a try leaves running.
func TestE2ETryOnATerminal(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	needs.Program(t, "script")
	f := startFleet(t, withoutRoot)
	f.leaveToTry()
	project := &repo{f, f.path("my-project")}
	asUser := func(command string) result { return f.finish(project.tryAsUser(command)) }
	t.Cleanup(func() { asUser("slipway dev stop") })
	try := func() result { return asUser("script -qec 'slipway try' /dev/null") }
	fleetPID := func() int {
		var announced struct{ PID int }
		text, _ := os.ReadFile(f.path("state/slipway/dev.json"))
		_ = json.Unmarshal(text, &announced) // 0 without a fleet
		return announced.PID
	}
	ends := func(pid int) {
		t.Helper()
		f.eventually("the fleet has ended", func() bool {
			command, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline") // empty for a zombie too
			return len(command) == 0
		})
	}
	project.write(map[string]string{".slipway/ci.yaml": `on: pull_request
defaults: { image: ` + busybox + `, timeout: 5m }
steps:
  - { id: lint, run: 'echo "linted $((6 * 7))"' }
  - { id: test, needs: [], run: 'echo "error: broken $((6 * 7))"; exit 1' }
`})

	res := try().want(t, 1, "a fleet starts on this machine", "slipway dev stop", "/auth/link?code=")
	permanent := regexp.MustCompile(`\x1b\[\?7l.*\x1b\[\?7h`).ReplaceAllString(res.stdout, "")
	wantCounts(t, permanent, map[string]int{"broken 42": 1, "linted 42": 0, "the try has failed": 1})
	asUser(regexp.MustCompile(`slipway logs \S+`).FindString(permanent)).want(t, 0, "broken 42")
	first := fleetPID()
	try().want(t, 1)
	if first == 0 || fleetPID() != first {
		t.Fatalf("the first try has left the fleet %d, and the second %d", first, fleetPID())
	}

	later := time.Now().Add(time.Hour)
	err := os.Chtimes(f.path("bin/slipway"), later, later)
	if err != nil {
		t.Fatal(err)
	}
	try().want(t, 1, "a fleet starts on this machine")
	ends(first)
	second := fleetPID()
	asUser("slipway dev stop").want(t, 0, "stopped the fleet")
	ends(second)
	asUser("slipway dev stop").want(t, 0, "no fleet is running")

	asUser("slipway dev --listen 127.0.0.1:0 --idle-timeout 1s").want(t, 0)

	try().want(t, 1)
	third := fleetPID()
	t.Cleanup(func() {
		if t.Failed() {
			_ = syscall.Kill(third, syscall.SIGKILL)
		}
	})
	err = os.Remove(f.path("state/slipway/dev")) // a link to the data, which the end of the test still needs
	if err != nil {
		t.Fatal(err)
	}
	ends(third)
}
