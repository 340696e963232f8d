//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EKilledByName: who kills `slipway` by its name means the fleet, and not what keeps its
// steps alive meanwhile.
func TestE2EKilledByName(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	r := f.submit(`
timeout: 3m
steps:
- { id: container, image: "` + busybox + `", run: "echo up; sleep 600" }
- { id: process, needs: [], executor: process, run: "echo $PPID; sleep 600" }
`)
	f.awaitLog(r.ID+"/container", "up")
	f.awaitLog(r.ID+"/process", "\n")
	pids := f.gates()
	out, err := exec.Command("docker", "inspect", "--format", "{{.State.Pid}}", "slipway-"+f.show(r.ID).step(t, "container").last(t).ID).Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{string(out), f.rawLog(r.ID + "/process")} {
		pid, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, pid)
	}
	if len(pids) != 3 {
		t.Errorf("processes %v: want a gateway and two inits", pids)
	}
	for _, pid := range pids {
		name, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/comm")
		args, aerr := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
		if err != nil || aerr != nil || strings.Contains(string(name), "slipway") || strings.HasPrefix(string(args), "slipway\x00") {
			t.Errorf("process %d is called %s (%s), %v, %v", pid, name, args, err, aerr)
		}
	}
	f.must("runs", "cancel", r.ID)
	f.wait(r.ID)
	f.nothingLeft()
}
