//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// bareHost is a root folder with nothing in it but busybox: no slipway, no curl, no
// libraries. It has the network of the machine, so that it reaches a fleet on loopback.
type bareHost struct {
	f    *fleet
	root string
}

func newBareHost(f *fleet) bareHost {
	f.t.Helper()
	needs.Root(f.t)
	busybox := needs.Program(f.t, "busybox")
	h := bareHost{f, f.path("bare")}
	for _, dir := range []string{"bin", "proc", "dev", "tmp", "etc"} {
		if err := os.MkdirAll(filepath.Join(h.root, dir), 0o755); err != nil {
			f.t.Fatal(err)
		}
	}
	sh := filepath.Join(h.root, "bin/busybox")
	if out, err := exec.Command("cp", "-L", busybox, sh).CombinedOutput(); err != nil {
		f.t.Fatalf("%v: %s", err, out)
	}
	if res := h.sh("/bin/busybox --install -s /bin"); res.code != 0 {
		f.t.Fatalf("cannot make a bare host: %s", res)
	}
	return h
}

// command is a shell on the host, in a mount namespace that ends with it.
func (h bareHost) command(line string) *exec.Cmd {
	cmd := exec.Command("unshare", "--mount", "sh", "-c",
		`mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" && exec chroot "$0" /bin/busybox sh -c "$1"`, h.root, line)
	cmd.Env = []string{"PATH=/usr/local/bin:/bin:/usr/bin:/usr/sbin:/sbin", "HOME=/"}
	return cmd
}

func (h bareHost) sh(line string) result {
	h.f.t.Helper()
	return h.f.finish(h.command(line))
}

// TestE2EInstallByOneLine: the line that `slipway agent token create` prints takes a
// host with nothing but busybox to its first step. A second time it changes nothing, and
// what somebody has changed on the way is refused.
func TestE2EInstallByOneLine(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	h := newBareHost(f)
	lines := strings.Split(strings.TrimSpace(f.must("agent", "token", "create").stdout), "\n")
	line := lines[len(lines)-1]

	began := time.Now()
	res := h.sh(line)
	if res.code != 0 || !strings.Contains(res.stdout, "configure its service manager to run: /usr/local/bin/slipway agent run") {
		t.Fatalf("the line: %s", res)
	}
	agent := h.command("SLIPWAY_NAME=bare SLIPWAY_TAGS=host=bare SLIPWAY_EXECUTORS=process exec /usr/local/bin/slipway agent run")
	var log bytes.Buffer
	agent.Stdout, agent.Stderr = &log, &log
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("bare host", func(context.Context) { _ = agent.Wait() })
	t.Cleanup(func() {
		_ = agent.Process.Signal(syscall.SIGTERM)
		_ = tasks.Wait()
		if t.Failed() {
			t.Logf("--- the agent of the bare host\n%s", log.String())
		}
	})
	f.run(on("bare", "echo the first step")).ends(t, 0, "s=passed")
	took := time.Since(began)
	t.Logf("a bare host, from the line to the end of its first step: %s", took.Round(100*time.Millisecond))

	if res := h.sh(line); res.code != 0 || strings.Count(res.stdout, "already") != 2 {
		t.Errorf("the line again: %s", res)
	}
	if secret := regexp.MustCompile(`SWJ1[^ ]+`).FindString(line); strings.Contains(line[strings.Index(line, "sh -s"):], secret) {
		t.Errorf("the token is an argument: %s", line)
	}
	// A host that is another cluster's agent stays that, whole.
	other := regexp.MustCompile(`SWJ1\.agent\.[0-9a-f]+`).ReplaceAllString(line, "SWJ1.agent."+strings.Repeat("0", 32))
	if res := h.sh("rm /usr/local/bin/slipway; echo old >/usr/local/bin/slipway; " + other); res.code == 0 || !strings.Contains(res.stderr, "--force joins it as a new agent") {
		t.Errorf("the line of another cluster: %s", res)
	}
	if res := h.sh("cat /usr/local/bin/slipway; ls /usr/local/bin"); res.stdout != "old\nslipway\n" {
		t.Errorf("its program: %s", res)
	}
	// Another script, or another program, than the ones that the line stands for.
	sum := strings.Index(line, " in ") + len(" in ")
	forged := line[:sum] + strings.Repeat("0", 64) + line[sum+64:]
	if res := h.sh(forged); res.code == 0 || !strings.Contains(res.stderr, "refused") {
		t.Errorf("a script with another hash: %s", res)
	}
	script := h.sh("wget -qO- " + f.URL + "/install.sh")
	if res := h.sh("cat > /tmp/i <<'END'\n" + script.stdout + "\nEND\nsh /tmp/i --uninstall"); res.code != 0 || !strings.Contains(res.stdout, "is uninstalled") {
		t.Errorf("--uninstall: %s", res)
	}
	if _, err := os.Stat(filepath.Join(h.root, "usr/local/bin/slipway")); !os.IsNotExist(err) {
		t.Errorf("the program is left: %v", err)
	}
	forgedScript := strings.Replace(script.stdout, "sha256=", "sha256=0", 1)
	if res := h.sh("cat > /tmp/i <<'END'\n" + forgedScript + "\nEND\ntoken=T sh /tmp/i " + f.URL + " " + f.Node); res.code == 0 || !strings.Contains(res.stderr, "cannot download the binary") {
		t.Errorf("a program with another hash: %s", res)
	}
}
