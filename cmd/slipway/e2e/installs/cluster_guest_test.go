//go:build e2e && hosts

package installs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/shellword"
)

// guestTimeout ends a boot or a script that hangs. Emulation is about 15 times slower than the host.
const guestTimeout = 20 * time.Minute

// guest is a virtual machine under QEMU's software emulation. It can reach nothing outside itself.
type guest struct {
	ssh     []string // the arguments of ssh, up to the command
	console string   // the file with the kernel's and QEMU's messages
}

// startGuest boots a disk of .ci/install/guest. Its disk survives a reboot, and is discarded with the test.
// devices are further arguments of QEMU.
func startGuest(t *testing.T, name string, devices ...string) *guest {
	t.Helper()
	image := strings.TrimSpace(sh(t, ".ci/install/guest "+name))
	dir := t.TempDir()
	addresses, err := freeport.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	address, port, _ := strings.Cut(addresses[0], ":")
	g := &guest{console: filepath.Join(dir, "console"), ssh: []string{
		"-F", os.DevNull, "-i", filepath.Join(image, "key"), "-p", port, "-o", "BatchMode=yes", "-o", "ConnectTimeout=120",
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=" + os.DevNull, "-o", "LogLevel=error", "-o", "KexAlgorithms=curve25519-sha256",
		"root@" + address,
	}}
	console, err := os.Create(g.console)
	if err != nil {
		t.Fatal(err)
	}
	defer console.Close()
	// The guest's clock counts instructions, so that slow emulation and a busy machine cause no timeouts.
	// Without address randomization, QEMU translates each program only once.
	qemu := exec.Command("qemu-system-x86_64", "-accel", "tcg", "-cpu", "qemu64", "-icount", "shift=0", "-m", "4G",
		"-nodefaults", "-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci",
		// Debian's cloud kernels have NVMe built in, so they need no initrd.
		"-drive", "file=disk,format=raw,if=none,id=disk,snapshot=on", "-device", "nvme,drive=disk,serial=1", "-kernel", "vmlinuz",
		"-nic", fmt.Sprintf("user,model=virtio-net-pci,restrict=on,hostfwd=tcp:%s-:22", addresses[0]),
		"-append", "root=/dev/nvme0n1 rw rootwait console=ttyS0 net.ifnames=0 no_timer_check tsc=reliable mitigations=off norandmaps init_on_alloc=0 quiet")
	qemu.Args = append(qemu.Args, devices...)
	qemu.Dir = image
	qemu.Stdout = console
	qemu.Stderr = console
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = qemu.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = qemu.Process.Kill()
		_ = qemu.Wait()
	})
	t.Logf("to log in: ssh %s", strings.Join(g.ssh, " "))
	g.awaitBoot(t, "")
	return g
}

const printBootID = "cat /proc/sys/kernel/random/boot_id"

// awaitBoot waits until the guest answers with another boot ID than previous.
func (g *guest) awaitBoot(t *testing.T, previous string) {
	t.Helper()
	deadline := time.Now().Add(guestTimeout / 2)
	for range time.Tick(2 * time.Second) {
		// QEMU accepts a connection even while the guest is down, and may never close it.
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		id, err := g.command(ctx, printBootID).CombinedOutput()
		cancel()
		if err == nil && string(id) != previous {
			return
		}
		console, _ := os.ReadFile(g.console)
		if time.Now().After(deadline) || strings.Contains(string(console), "Kernel panic") {
			t.Fatalf("the guest did not boot: %v: %s\n%s", err, id, sh(t, "tail -n 40 "+g.console))
		}
	}
}

func (g *guest) reboot(t *testing.T) {
	t.Helper()
	id := g.must(t, printBootID)
	g.must(t, "systemd-run --on-active=2 --timer-property=AccuracySec=1 systemctl reboot")
	g.awaitBoot(t, id)
}

func (g *guest) command(ctx context.Context, script string) *exec.Cmd {
	quoted := shellword.Quote(script)
	cmd := exec.CommandContext(ctx, "ssh", g.ssh...)
	cmd.Args = append(cmd.Args, "bash", "--norc", "-euo", "pipefail", "-c", quoted)
	return cmd
}

// try runs a script in /root.
func (g *guest) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), guestTimeout)
	defer cancel()
	out, err := g.command(ctx, script).CombinedOutput()
	return string(out), err
}

func (g *guest) must(t *testing.T, script string) string {
	t.Helper()
	out, err := g.try(script)
	if err != nil {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

// pipe sends the output of a command on this machine to one in the guest.
func (g *guest) pipe(t *testing.T, local, remote string) {
	t.Helper()
	sh(t, local+" | ssh "+strings.Join(g.ssh, " ")+" "+remote)
}
