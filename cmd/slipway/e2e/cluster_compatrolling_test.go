//go:build e2e && compat

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

// previousRelease is the only release from which a cluster upgrades without a stop.
const previousRelease = "0c28806"

// TestE2ECompatRollingUpgrade upgrades a cluster of the previous release node by node, while every agent is busy.
// That cluster has used too few features to reach its release's state format.
//
//test:suite e2e compat
//test:once
//test:long
func TestE2ECompatRollingUpgrade(t *testing.T) {
	u := newUpgrade(t, previousRelease)
	seats := u.c.seats
	u.join("h1", "default", seats[0])
	u.join("h2", "default", seats[1])
	u.works(u.release, seats[0], "h1")
	held := hold(u.cli(u.release, seats[0]), "executor: process, tags: { host: h2 }", "")
	if u.hasFormat(9) {
		t.Fatal("the release has raised the state format to its own: use fewer features before the upgrade")
	}
	var loads []string
	underLoad := func(change func()) {
		t.Helper()
		f := u.cli(u.release, u.healthy())
		run := f.submit(busyWorkflow).ID
		f.awaitStep(run, "s0", "running", "passed")
		change()
		loads = append(loads, run)
	}

	// One new coordinator, first as a follower and then as the leader. The release can read what it has written.
	u.lead(seats[1])
	underLoad(func() { u.restart(seats[0], u.current) })
	u.c.eventually("the follower raises the state format", func() bool { return u.hasFormat(9) })
	u.works(u.current, seats[0], "h1")
	underLoad(func() { u.lead(seats[0]) })
	u.works(u.release, seats[1], "h2")
	underLoad(func() { u.restart(seats[0], u.release) })
	u.works(u.release, seats[0], "h1")

	// A new agent beside old coordinators, and then the remaining nodes.
	h1 := u.agents["h1"]
	underLoad(func() {
		h1.end(syscall.SIGTERM)
		h1.bin = u.current
		h1.start(true)
	})
	u.works(u.current, seats[1], "h1")
	for _, s := range seats {
		underLoad(func() { u.restart(s, u.current) })
	}
	u.join("h3", "default", seats[2])
	u.works(u.release, seats[2], "h3")
	f := u.cli(u.current, seats[0])
	underLoad(func() { f.must("agent", "upgrade", "h2", "--wait") })
	if h1, h2, h3 := f.named("h1"), f.named("h2"), f.named("h3"); h2.Version != h1.Version || h2.Version == h3.Version {
		t.Errorf("h2 runs %s after its upgrade; the new agent runs %s and the old one %s", h2.Version, h1.Version, h3.Version)
	}

	held.finish(f)
	for _, run := range loads {
		for _, step := range f.wait(run).Steps {
			if step.State != "passed" || len(step.Attempts) != 1 {
				t.Errorf("a step of run %s has not passed in its first attempt: %+v", run, step)
			}
		}
	}
	u.control(u.cli(u.release, seats[0]), "h3")
}

// busyWorkflow keeps three slots busy for about four seconds.
var busyWorkflow = func() string {
	var steps []string
	for i := range 12 {
		steps = append(steps, fmt.Sprintf("{ id: s%d, needs: [], retry: [], run: 'echo started; sleep 1' }", i))
	}
	return head + "steps: [" + strings.Join(steps, ", ") + "]"
}()

// hasFormat reports whether the Raft log has raised the state format to a level.
func (u *upgrade) hasFormat(level int) bool {
	u.t.Helper()
	log := u.cli(u.current, u.healthy()).must("cluster", "log", "--from", "1", "--limit", "1000").stdout
	for line := range strings.Lines(log) {
		if strings.Contains(line, "cluster.level") && strings.Contains(strings.ReplaceAll(line, `\`, ""), fmt.Sprintf(`"Level":%d,`, level)) {
			return true
		}
	}
	return false
}

// TestE2ECompatOlderNodesAreRefused tries a rolling upgrade from older releases, and then follows the refusal's remedy.
//
//test:suite compat
//test:once
func TestE2ECompatOlderNodesAreRefused(t *testing.T) {
	const remedy = "stop all nodes and upgrade them together, or upgrade to 0.8.0 first"
	for version, commit := range map[string]string{"0.1.0": "bb321c4", "0.7.0": "718252d"} {
		t.Run(version, func(t *testing.T) {
			u := newUpgrade(t, commit)
			seats := u.c.seats
			u.join("h1", "default", seats[0])
			u.works(u.release, seats[0], "h1")

			// The upgraded coordinator exits, and leaves the cluster and its own disk to the release.
			u.exitsWith(seats[2], u.current, remedy)
			u.launch(seats[2], u.release)
			u.works(u.release, seats[2], "h1")

			// An agent that was left out gets no step until it is upgraded too.
			h1 := u.agents["h1"]
			h1.end(syscall.SIGTERM)
			u.stopAndUpgrade()
			h1.start(false)
			u.c.eventually("the agent logs the remedy", func() bool { return fileContains(h1.log, remedy) })
			f := u.cli(u.current, seats[0])
			waiting := f.submit(on("h1", "true")).ID
			if step := f.awaitStep(waiting, "s", "queued"); step.last(t).Agent != "" {
				t.Errorf("the old agent has a step: %+v", step)
			}
			u.c.eventually("the status names the old agent", func() bool {
				return strings.Contains(f.must("cluster", "status").stdout, "older than 0.8.0 and cannot connect: h1;")
			})
			if shown := f.must("agent", "show", "h1").stdout; !strings.Contains(shown, remedy) {
				t.Errorf("agent show lacks the remedy:\n%s", shown)
			}
			h1.end(syscall.SIGTERM)
			h1.bin = u.current
			h1.start(true)
			f.wait(waiting).ends(t, 0, "s=passed")
			u.refusesDowngrade(seats[2])
		})
	}
}

func fileContains(name, text string) bool {
	content, _ := os.ReadFile(name) // a missing file lacks the text
	return strings.Contains(string(content), text)
}

// exitsWith restarts a coordinator with a binary, and expects it to fail with a message.
func (u *upgrade) exitsWith(s *seat, bin, message string) {
	u.t.Helper()
	s.end(syscall.SIGTERM)
	u.c.bin = bin
	s.start()
	u.c.bin = u.release
	u.c.eventually("the coordinator exits", s.proc.Exited)
	code := s.end(syscall.SIGKILL)
	if code == 0 || !fileContains(s.dir+".log", message) {
		u.t.Errorf("the coordinator exited with %d, want a failure with %q", code, message)
	}
}

// refusesDowngrade checks that a release below the cluster's state format names the version to start, and leaves the
// data directory usable.
func (u *upgrade) refusesDowngrade(s *seat) {
	u.t.Helper()
	u.exitsWith(s, u.release, "or a later one here")
	u.launch(s, u.current)
}
