//go:build e2e

package e2e

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// dockerThere tells once whether an engine answers; without one there is
// nothing to look for.
var dockerThere = sync.OnceValue(func() bool {
	return exec.Command("docker", "version").Run() == nil
})

// docker runs the docker client.
func docker(t testing.TB, args ...string) string {
	t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		t.Fatalf("docker %v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// containers lists the fleet's containers, one a line; more filters may be given.
func (f *fleet) containers(filters ...string) []string {
	f.t.Helper()
	if !dockerThere() || f.cluster == "" {
		return nil
	}
	args := []string{"ps", "-aq", "--no-trunc", "--filter", "label=io.slipway.cluster=" + f.cluster}
	for _, filter := range filters {
		args = append(args, "--filter", filter)
	}
	return strings.Fields(docker(f.t, args...))
}

// processes lists what runs on behalf of steps of the fleet: who has its
// folder on the command line, in the environment or below the feet, but the
// gateway of the steps' sockets.
func (f *fleet) processes() map[int]string {
	found := f.allProcesses()
	maps.DeleteFunc(found, func(_ int, what string) bool { return isGate(what) })
	return found
}

// gates lists the gateways of the fleet's agent.
func (f *fleet) gates() []int {
	found := f.allProcesses()
	maps.DeleteFunc(found, func(_ int, what string) bool { return !isGate(what) })
	return slices.Sorted(maps.Keys(found))
}

func isGate(cmdline string) bool { return strings.Contains(cmdline, "gate --dir ") }

func (f *fleet) allProcesses() map[int]string {
	found := map[int]string{}
	dirs, err := filepath.Glob("/proc/[0-9]*")
	if err != nil {
		f.t.Fatal(err)
	}
	for _, dir := range dirs {
		pid, err := strconv.Atoi(filepath.Base(dir))
		if err != nil || pid == os.Getpid() || pid == f.PID {
			continue
		}
		cmdline, _ := os.ReadFile(filepath.Join(dir, "cmdline")) // it may be gone by now
		env, _ := os.ReadFile(filepath.Join(dir, "environ"))
		cwd, _ := os.Readlink(filepath.Join(dir, "cwd"))
		mark := []byte(f.path("data"))
		if len(cmdline) == 0 || !bytes.Contains(cmdline, mark) && !bytes.Contains(env, mark) && !strings.HasPrefix(cwd, f.path("data")) {
			continue
		}
		found[pid] = strings.ReplaceAll(string(cmdline), "\x00", " ")
	}
	return found
}

// runtimeDir is where the agent's sockets lie.
func runtimeDir() string {
	if os.Getuid() == 0 {
		return "/run/slipway"
	}
	if dir := os.Getenv("XDG_RUNTIME_DIR"); dir != "" {
		return filepath.Join(dir, "slipway")
	}
	return filepath.Join(os.TempDir(), "slipway-"+strconv.Itoa(os.Getuid()))
}

// runtimeDir is that of the fleet's user.
func (f *fleet) runtimeDir() string {
	if f.unprivileged {
		return f.path("run/slipway")
	}
	return runtimeDir()
}

// gateHomes are the folders of the gateways of the fleet's agent.
func (f *fleet) gateHomes() []string {
	names, err := filepath.Glob(filepath.Join(f.runtimeDir(), "*", "agent"))
	if err != nil {
		f.t.Fatal(err)
	}
	var homes []string
	for _, name := range names {
		if owner, _ := os.ReadFile(name); string(owner) == f.path("data/agent") { // it may be gone by now
			homes = append(homes, filepath.Dir(name))
		}
	}
	return homes
}

// socketFolder is where the socket of an attempt's step API lies.
func socketFolder(attempt string) string {
	sum := sha256.Sum256([]byte(attempt))
	return filepath.Join(runtimeDir(), hex.EncodeToString(sum[:4]))
}

// attemptFolders are those outside of the fleet's own that its attempts had: for their
// sockets, and for the limits of what they started through them.
func (f *fleet) attemptFolders() []string {
	f.t.Helper()
	var folders []string
	for _, id := range strings.Fields(f.must("runs", "ls", "--limit", "500", "-o", "name").stdout) {
		for _, s := range f.show(id).Steps {
			for _, a := range s.Attempts {
				folders = append(folders, socketFolder(a.ID), "/sys/fs/cgroup/slipway/"+a.ID, "/sys/fs/cgroup/memory/slipway/"+a.ID)
			}
		}
	}
	return folders
}

// journalled are the attempts that the agent has in hand.
func (f *fleet) journalled() []string {
	names, err := filepath.Glob(f.path("data/agent/journal/*.json"))
	if err != nil {
		f.t.Fatal(err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return filepath.Base(name) == "index.json" })
}

// leftovers names what steps that are over have left on the host.
func (f *fleet) leftovers(folders []string) []string {
	f.t.Helper()
	left := f.journalled()
	// The agent keeps sandboxes that no step has used.
	for _, id := range f.containers("label=io.slipway.attempt") {
		out, _ := exec.Command("docker", "ps", "-a", "--filter", "id="+id, "--format", "{{.Names}} {{.Status}} {{.Labels}}").Output()
		left = append(left, "container "+strings.TrimSpace(string(out)))
	}
	for _, what := range []string{"volume", "network"} {
		for _, id := range f.labelled(what, "io.slipway.attempt") {
			left = append(left, what+" "+id)
		}
	}
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		f.t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		if fields := strings.Fields(line); strings.HasPrefix(fields[1], f.path("data")+"/") {
			left = append(left, "mount "+fields[1])
		}
	}
	for pid, what := range f.processes() {
		left = append(left, fmt.Sprintf("process %d %s", pid, what))
	}
	for _, folder := range folders {
		if _, err := os.Stat(folder); err == nil {
			left = append(left, folder)
		}
	}
	for _, pattern := range []string{"agent/attempts/*", "agent/process/*", "agent/work/*/*/*"} {
		names, err := filepath.Glob(filepath.Join(f.path("data"), pattern))
		if err != nil {
			f.t.Fatal(err)
		}
		left = append(left, names...)
	}
	return left
}

// nothingLeft waits until nothing remains of steps that are over. The fleet
// must be idle. One that was never killed needs no sweep for it.
func (f *fleet) nothingLeft() {
	f.t.Helper()
	folders := f.attemptFolders()
	var left []string
	defer func() {
		if len(left) > 0 {
			f.t.Logf("what remains:\n%s", strings.Join(left, "\n"))
		}
	}()
	f.eventually("nothing remains of the steps", func() bool {
		left = f.leftovers(folders)
		return len(left) == 0
	})
	if log, err := os.ReadFile(f.path("dev.log")); err != nil || f.starts == 1 && bytes.Contains(log, []byte("removing the resources of an unknown attempt")) {
		f.t.Errorf("something went only by a sweep (%v):\n%s", err, log)
	}
}

// labelled lists the fleet's volumes or networks with a label.
func (f *fleet) labelled(what, label string) []string {
	f.t.Helper()
	if !dockerThere() || f.cluster == "" {
		return nil
	}
	return strings.Fields(docker(f.t, what, "ls", "-q", "--filter", "label=io.slipway.cluster="+f.cluster, "--filter", "label="+label))
}

// sweep removes what a fleet that was killed left behind.
func (f *fleet) sweep() {
	for _, name := range f.journalled() {
		_ = os.RemoveAll(socketFolder(strings.TrimSuffix(filepath.Base(name), ".json")))
	}
	for pid := range f.allProcesses() {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	for _, home := range f.gateHomes() {
		_ = os.RemoveAll(home)
	}
	if !dockerThere() || f.cluster == "" {
		return
	}
	// The first pass does the bulk of the work, which is slow under load and has no deadline.
	clean := 1
	if f.sweepEngine() {
		clean = 0
	}
	// The engine still completes the requests of a killed fleet, so more may appear.
	f.eventually("the engine has nothing of the fleet", func() bool {
		if clean++; f.sweepEngine() {
			clean = 0
		}
		return clean == 3
	})
}

// sweepEngine removes what the engine has of the fleet, and tells whether there was
// something.
func (f *fleet) sweepEngine() (found bool) {
	found = f.sweepLabelled("io.slipway.cluster")
	if _, err := os.Stat(f.path("data/agent/hosting")); err != nil {
		return found
	}
	// Hosted services have labels of their own, so that no sweeper of steps selects them.
	const hosted = "io.slipway.hosted.cluster"
	found = f.sweepLabelled(hosted) || found
	for _, name := range strings.Fields(docker(f.t, "volume", "ls", "-q", "--filter", "label="+hosted+"="+f.cluster)) {
		// The helper container of an interrupted backup has no label of the cluster.
		for _, helper := range strings.Fields(docker(f.t, "ps", "-aq", "--filter", "volume="+name)) {
			_ = exec.Command("docker", "rm", "-f", helper).Run() // the next pass checks again
		}
		_ = exec.Command("docker", "volume", "rm", name).Run() // the next pass checks again
		found = true
	}
	owner, _ := os.ReadFile(f.path("data/agent/hosting/owner")) // without it, the pattern matches nothing
	pattern := "slipway-release:" + strings.TrimSpace(string(owner)) + "-*"
	for _, name := range strings.Fields(docker(f.t, "images", "--format", "{{.Repository}}:{{.Tag}}", pattern)) {
		_ = exec.Command("docker", "rmi", name).Run() // a leftover name harms no other test
	}
	return found
}

// sweepLabelled removes the containers and networks whose label names the fleet's cluster.
func (f *fleet) sweepLabelled(label string) (found bool) {
	filter := "label=" + label + "=" + f.cluster
	containers := strings.Fields(docker(f.t, "ps", "-aq", "--filter", filter))
	if found = len(containers) > 0; found {
		_ = exec.Command("docker", append([]string{"rm", "-f"}, containers...)...).Run() // the next pass checks again
	}
	for _, id := range strings.Fields(docker(f.t, "network", "ls", "-q", "--filter", filter)) {
		out, err := exec.Command("docker", "network", "rm", id).CombinedOutput()
		// Engines miscount who is on a network now and then, and then keep an empty one
		// until they are restarted: https://github.com/moby/moby/issues/42119.
		if err != nil && len(containers) == 0 && strings.Contains(string(out), "has active endpoints") {
			f.t.Logf("the engine keeps an empty network: %s", bytes.TrimSpace(out))
			continue
		}
		found = true
	}
	return found
}
