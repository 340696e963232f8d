package stepinit

import (
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestUsageIsReadAgainWhenAProcessEnds(t *testing.T) {
	calls := 0
	got := retryWalk(func() (Used, bool) {
		calls++
		if calls < 3 {
			return Used{CPU: time.Second}, false
		}
		return Used{CPU: 2 * time.Second}, true
	})
	if got.CPU != 2*time.Second || calls != 3 {
		t.Errorf("got %s after %d walks, want the first complete one: 2s after 3", got.CPU, calls)
	}
	calls = 0
	got = retryWalk(func() (Used, bool) {
		calls++
		return Used{CPU: time.Duration(maxWalks-calls) * time.Second}, false
	})
	if got.CPU != (maxWalks-1)*time.Second || calls != maxWalks {
		t.Errorf("got %s after %d walks, want the most that any of %d saw", got.CPU, calls, maxWalks)
	}
}

func TestWalkNoticesAProcessThatEnded(t *testing.T) {
	cmd := exec.Command("/bin/true")
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	if _, complete := readTree(cmd.Process.Pid); complete {
		t.Error("a walk from a process that is gone says it is complete")
	}
	if used, complete := readTree(os.Getpid()); !complete || used.Memory == 0 {
		t.Errorf("a walk from this process: %+v, complete %v", used, complete)
	}
}
