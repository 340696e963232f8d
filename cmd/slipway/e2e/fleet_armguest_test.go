//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/shellword"
)

// armTimeout bounds each wait for the guest. Emulation is about 15 times slower than the host.
const armTimeout = 8 * time.Minute

// armGuest is an arm64 machine under QEMU's software emulation, with its own kernel and Docker engine.
type armGuest struct {
	t     *testing.T
	image string   // the directory of .ci/install/arm-guest
	ssh   []string // the arguments of ssh, up to the command
}

func startArmGuest(t *testing.T) *armGuest {
	t.Helper()
	image := filepath.Dir(needs.Cached(t, "guests/arm64/disk", ".ci/install/arm-guest"))
	addresses, err := freeport.Reserve(1)
	if err != nil {
		t.Fatal(err)
	}
	address, port, _ := strings.Cut(addresses[0], ":")
	g := &armGuest{t: t, image: image, ssh: []string{
		"-F", os.DevNull, "-i", filepath.Join(image, "key"), "-p", port, "-o", "BatchMode=yes", "-o", "ConnectTimeout=60",
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=" + os.DevNull, "-o", "LogLevel=error",
		"-o", "KexAlgorithms=curve25519-sha256", "root@" + address,
	}}
	console := filepath.Join(t.TempDir(), "console")
	// The guest's clock must stay near the coordinator's, so it does not count instructions as that of `make hosts` does.
	qemu := exec.Command("qemu-system-aarch64", "-machine", "virt", "-accel", "tcg", "-cpu", "cortex-a72", "-smp", "2", "-m", "3G",
		"-nodefaults", "-display", "none", "-serial", "file:"+console, "-device", "virtio-rng-pci", "-kernel", "vmlinuz", "-initrd", "initrd",
		"-drive", "file=disk,format=raw,if=virtio,snapshot=on",
		"-netdev", "user,id=net,hostfwd=tcp:"+addresses[0]+"-:22", "-device", "virtio-net-pci,netdev=net,romfile=",
		"-append", "console=ttyAMA0 net.ifnames=0 mitigations=off norandmaps init_on_alloc=0 quiet address=10.0.2.15/24 gateway=10.0.2.2")
	qemu.Dir = image
	qemu.Stderr = os.Stderr
	qemu.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	err = qemu.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := g.try("tail -n 60 /var/log/docker.log agent.log")
			t.Logf("%s\n%s", launch.Tail(console, 5000), logs)
		}
		_ = qemu.Process.Kill()
		_ = qemu.Wait()
	})
	g.await("the guest's Docker engine runs", func() bool {
		_, err := g.try("docker version")
		return err == nil
	})
	return g
}

func (g *armGuest) await(what string, ok func() bool) {
	g.t.Helper()
	began := time.Now()
	for range time.Tick(2 * time.Second) {
		if ok() {
			g.t.Logf("%s, after %s", what, time.Since(began).Round(time.Second))
			return
		}
		if time.Since(began) > armTimeout {
			g.t.Fatalf("it never happened that %s", what)
		}
	}
}

func (g *armGuest) command(ctx context.Context, script string) *exec.Cmd {
	const path = "export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/busybox; "
	cmd := exec.CommandContext(ctx, "ssh", g.ssh...)
	cmd.Args = append(cmd.Args, "/bin/bash", "--norc", "-euo", "pipefail", "-c", shellword.Quote(path+script))
	return cmd
}

// try runs a script in /root.
func (g *armGuest) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), armTimeout)
	defer cancel()
	out, err := g.command(ctx, script).CombinedOutput()
	return string(out), err
}

func (g *armGuest) must(script string) string {
	g.t.Helper()
	out, err := g.try(script)
	if err != nil {
		g.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

func (g *armGuest) install(program, path string) {
	g.t.Helper()
	file, err := os.Open(program)
	if err != nil {
		g.t.Fatal(err)
	}
	defer file.Close()
	cmd := g.command(g.t.Context(), fmt.Sprintf("cat >%s; chmod 755 %[1]s", path))
	cmd.Stdin = file
	out, err := cmd.CombinedOutput()
	if err != nil {
		g.t.Fatalf("cannot copy %s: %v\n%s", program, err, out)
	}
}

// reach makes loopback addresses of this machine work in the guest, where QEMU offers them at the gateway.
func (g *armGuest) reach(addresses ...string) {
	g.t.Helper()
	script := "echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet; iptables -t nat -A POSTROUTING -s 127.0.0.0/8 -o eth0 -j MASQUERADE"
	for _, address := range addresses {
		_, port, err := net.SplitHostPort(strings.TrimPrefix(address, "http://"))
		if err != nil {
			g.t.Fatal(err)
		}
		script += "; iptables -t nat -A OUTPUT -d 127.0.0.1 -p tcp --dport " + port + " -j DNAT --to-destination 10.0.2.2"
	}
	g.must(script)
}
