//go:build e2e

package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/dirlock"
)

// engineIDs maps the directories of the fleet's private engines to their IDs on the host.
func (f *fleet) engineIDs() map[string]string {
	ids := map[string]string{}
	records, _ := filepath.Glob(f.path("data/agent/engines/*/engine.json"))
	for _, path := range records {
		ids[filepath.Dir(path)] = fmt.Sprintf("%x", sha256.Sum256([]byte(filepath.Dir(path))))[:12]
	}
	return ids
}

// engineProcesses returns the command lines of the processes in an engine's control group, by pid.
func engineProcesses(id string) map[int]string {
	found := map[int]string{}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if groups, _ := os.ReadFile(dir + "/cgroup"); strings.Contains(string(groups), "_"+id) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			cmdline, _ := os.ReadFile(dir + "/cmdline")
			found[pid] = strings.ReplaceAll(string(cmdline), "\x00", " ")
		}
	}
	return found
}

// engineRunning returns the ID of the private engine in which a command runs, or "".
func (f *fleet) engineRunning(command string) string {
	for _, id := range f.engineIDs() {
		if strings.Contains(fmt.Sprint(engineProcesses(id)), command) {
			return id
		}
	}
	return ""
}

// engineLeftovers names what the host still has of engines, beside their data.
func (f *fleet) engineLeftovers(ids map[string]string) (left []string) {
	for _, id := range ids {
		for pid, cmdline := range engineProcesses(id) {
			left = append(left, fmt.Sprintf("process %d %s", pid, cmdline))
		}
		group := "/slipway*/*_" + id + "*"
		for _, pattern := range []string{runtimeDir() + "/e" + id, "/sys/fs/cgroup/*" + group, "/sys/fs/cgroup" + group} {
			found, _ := filepath.Glob(pattern)
			left = append(left, found...)
		}
		left = append(left, f.containers("name=slipway-engine-"+id)...)
	}
	return left
}

// sweepPrivateEngines removes what the engines of a killed fleet leave. They stop without their uplinks.
func (f *fleet) sweepPrivateEngines() {
	ids := f.engineIDs()
	locks, _ := filepath.Glob(f.path("data/agent/engines/*/lock"))
	for _, path := range locks {
		f.eventually("a private engine has stopped", func() bool {
			lock, err := dirlock.Take(path)
			return err == nil && lock.Release() == nil
		})
	}
	for _, path := range f.engineLeftovers(ids) {
		if filepath.IsAbs(path) {
			_ = os.RemoveAll(path)
		}
	}
}

const leaveThings = `
docker network create net; docker run -d --restart always --network net -v data:/data -p 9000:80 base sleep 6000
`

func privateCancel(t *testing.T, f *fleet) {
	r := f.submit(privateWorkflow(privateStep("s", "cancel: { grace: 1s },", leaveThings+`
printf 'FROM base\nRUN sleep 6001\n' | docker build -q - &
await sh -c 'docker run --rm --pid host base ps | grep "sleep 6001"'`+waitForSignal)), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "s")
	f.must("runs", "cancel", r.ID)
	f.wait(r.ID)
	f.eventually("the engine runs nothing of the step", func() bool { return f.engineRunning("sleep 600") == "" })
	f.passes(privateWorkflow(privateStep("later", "", engineIsClean)), "--tenant", "shop")
}

// privateEngineKill: the attempt is lost and not failed, and its retry finds nothing of it.
func privateEngineKill(t *testing.T, f *fleet) {
	r := f.submit(privateWorkflow(privateStep("s", "", `if [ $SLIPWAY_ATTEMPT = 1 ]; then
docker tag base before-kill`+leaveThings+waitForSignal+`docker ps
fi
refused docker image inspect before-kill`+engineIsClean)), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "s")
	id := f.engineRunning("sleep 6000")
	for pid, cmdline := range engineProcesses(id) {
		if strings.HasPrefix(cmdline, "dockerd ") {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
	f.eventually("the engine's containers have ended", func() bool { return !strings.Contains(fmt.Sprint(engineProcesses(id)), "sleep 6000") })
	f.signal(r.ID, "s")
	f.awaitPass(r.ID)
	if tries := f.show(r.ID).step(t, "s").Attempts; len(tries) != 2 || tries[0].Reason != "docker_restarted" {
		t.Errorf("attempts: %+v", tries)
	}
}

func privateDiskCleanup(t *testing.T, f *fleet) {
	f.nothingLeft()
	agent, engines := strings.TrimSpace(f.must("agent", "ls", "-o", "name").stdout), f.engineIDs()
	if out := f.must("agent", "df", agent, "-o", "json").stdout; !strings.Contains(out, `"engine"`) {
		t.Errorf("agent df does not list the engines:\n%s", out)
	}
	if out := f.must("agent", "gc", agent, "--kind", "engine").stdout; !strings.Contains(out, " deleted, ") {
		t.Errorf("agent gc does not say what it has deleted:\n%s", out)
	}
	if left := f.engineLeftovers(engines); len(left) > 0 || len(f.engineIDs()) > 0 {
		t.Errorf("after agent gc: %v %v", left, f.engineIDs())
	}
}

// privateAgentKill: containers and their ports outlive the agent, and the next one cleans up.
func privateAgentKill(t *testing.T, f *fleet) {
	r := f.submit(privateWorkflow(privateStep("s", "", leaveThings+`
docker run -d -p 8080:80 base httpd -f -h /etc`+waitForSignal+`
await wget -qO- http://localhost:8080/passwd
test $(docker ps -q | wc -l) = 2`)), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "s")
	f.restart()
	f.signal(r.ID, "s")
	f.awaitPass(r.ID)
	if tries := f.show(r.ID).step(t, "s").Attempts; len(tries) != 1 {
		t.Errorf("attempts: %+v", tries)
	}
	r = f.passes(privateWorkflow(privateStep("later", "", engineIsClean)), "--tenant", "shop")
	if log := f.must("logs", r.ID+"/later").stdout; strings.Contains(log, "starting the private") {
		t.Errorf("the engine was not adopted:\n%s", log)
	}
}
