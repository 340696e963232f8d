//go:build e2e

package e2e

import (
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/program"
)

// armFleet is an x86 fleet, and an Arm guest whose agent is named arm.
type armFleet struct {
	*fleet
	guest  *armGuest
	binary string // the fleet's version for arm64
}

// TestE2EArmHost joins the real arm64 binary to an x86 coordinator. Each part builds on the previous ones.
//
//test:suite arm
//test:once
func TestE2EArmHost(t *testing.T) {
	needs.Root(t)
	needs.Image(t, busybox)
	binaries := os.Getenv("SLIPWAY_ARM_BINARIES")
	if binaries == "" {
		t.Fatal("SLIPWAY_ARM_BINARIES is not set; run `make arm`")
	}
	f := armFleet{guest: startArmGuest(t), fleet: startFleet(t), binary: filepath.Join(binaries, "slipway")}
	t.Cleanup(func() { f.stop() }) // which stops the engines
	f.guest.reach(f.URL, f.Node, f.S3Endpoint)
	f.guest.install(filepath.Join(binaries, "slipway-old"), "/usr/local/bin/slipway")
	f.guest.must("mkdir -p box/bin; cp /bin/busybox box/bin; ln -s busybox box/bin/sh; tar -C box -c . | docker import - box")
	token := strings.TrimSpace(f.must("agent", "token", "create", "--quiet").stdout)
	f.guest.must("slipway agent join " + f.Node + " --name arm --token " + token)
	f.startAgent()

	f.runsSteps()
	f.survivesRestart()
	f.upgrades()
	f.installs()
	f.buildsBoth()
}

func (f armFleet) startAgent() {
	f.guest.must("setsid slipway agent run --set notice.ec2=off --set slots=2 --set executors=process,docker >>agent.log 2>&1 </dev/null & echo $! >agent.pid")
	f.guest.await("the agent is ready", func() bool {
		a := f.named("arm")
		return a != nil && a.State == "ready"
	})
}

// finishes waits for a run, whose steps must pass in their first attempts.
func (f armFleet) finishes(what, run string) *runJSON {
	f.t.Helper()
	var r *runJSON
	f.guest.await(what, func() bool {
		r = f.show(run)
		return r.Final
	})
	for _, s := range r.Steps {
		if s.State != "passed" || len(s.Attempts) != 1 {
			f.t.Fatalf("step %s is %s after %d attempts: %s\n%s", s.ID, s.State, len(s.Attempts), s.Message, f.allLogs(r))
		}
	}
	return r
}

func (f armFleet) runsSteps() {
	f.finishes("a process and a container have run", f.submit(`
timeout: 30m
steps:
  - { id: x86, executor: process, run: 'test "$(uname -m)" = x86_64' }
  - { id: process, executor: process, tags: { arch: arm64 }, run: 'test "$(uname -m)" = aarch64' }
  - { id: container, image: box, pull: never, tags: { arch: arm64 }, run: 'test "$(busybox uname -m)" = aarch64' }
`).ID)
}

// hold starts a process and a container, and returns a function that lets them finish.
func (f armFleet) hold() (release func()) {
	r := f.submit(`
timeout: 30m
defaults: { tags: { arch: arm64 } }
steps:
  - { id: process, needs: [], executor: process, run: &wait 'echo >held; echo holding; while [ -e held ]; do /bin/busybox sleep 1; done' }
  - { id: container, needs: [], image: box, pull: never, run: *wait }
`)
	f.guest.await("two steps are running", func() bool {
		out, _ := f.guest.try("find /var/lib/slipway -name held -type f") // a directory may vanish
		return strings.Count(out, "/held\n") == 2
	})
	return func() {
		f.guest.must("find /var/lib/slipway -name held -type f -exec rm {} +")
		f.finishes("both steps have passed", r.ID)
	}
}

func (f armFleet) survivesRestart() {
	release := f.hold()
	f.guest.must(`kill -KILL "$(cat agent.pid)"`)
	f.startAgent()
	release()
}

func (f armFleet) upgrades() {
	out := f.must("agent", "upgrade", "arm", "--wait").stdout
	if !strings.Contains(out, "skipped: it is linux/arm64") || f.named("arm").Version != oldVersion {
		f.t.Fatalf("without a binary:\n%s", out)
	}
	release := f.hold()
	f.must("agent", "upgrade", "arm", "--binary", f.binary)
	f.guest.await("the upgrade has ended", func() bool {
		out = f.must("agent", "upgrade", "--status").stdout
		return !strings.Contains(out, " running: ")
	})
	if !strings.Contains(out, "1 of 1 agents are upgraded") || f.named("arm").Version == oldVersion {
		f.t.Fatalf("with a binary:\n%s", out)
	}
	f.wantInstalled()
	release()
}

func (f armFleet) wantInstalled() {
	f.t.Helper()
	want, err := program.SumOf(f.binary)
	got := f.guest.must("sha256sum /usr/local/bin/slipway")
	if err != nil || !strings.HasPrefix(got, want) {
		f.t.Fatalf("the guest has %s, want %s: %v", got, want, err)
	}
}

// installs runs the line for a new host, which must download the binary that the upgrade has supplied.
func (f armFleet) installs() {
	lines := strings.Split(strings.TrimSpace(f.must("agent", "token", "create").stdout), "\n")
	f.guest.must("rm /usr/local/bin/slipway; " + lines[len(lines)-1] + " --data /root/second --name second")
	f.wantInstalled()
}

func (f armFleet) buildsBoth() {
	x86, err := exec.Command("docker", "run", "--rm", "--network=none", busybox, "cat", "/bin/busybox").Output()
	if err != nil {
		f.t.Fatal(err)
	}
	arm, err := os.ReadFile(filepath.Join(f.guest.image, "busybox"))
	if err != nil {
		f.t.Fatal(err)
	}
	code := f.newRepo(map[string]string{"busybox-amd64": string(x86), "busybox-arm64": string(arm)})
	r := f.startLocalBuild(code, `FROM scratch
ARG TARGETARCH
COPY --chmod=755 busybox-$TARGETARCH /bin/busybox
RUN ["/bin/busybox", "sh", "-c", "busybox ln -s busybox /bin/sh; busybox uname -m >/built-on"]
`, `
- { id: app, build: { platforms: [linux/amd64, linux/arm64] } }
- id: use
  matrix: { arch: [amd64, arm64] }
  tags: { arch: "${{ matrix.arch }}" }
  image: ${{ steps.app.outputs.ref }}
  checkout: false
  run: test "$(busybox cat /built-on)" = "$(busybox uname -m)"
`)
	ref := f.finishes("an index is built and runs on both hosts", r.ID).step(f.t, "app").Outputs["ref"]
	_, files := readIndex(f.guest.t, strings.Replace(ref, ci.RegistryHost, f.apiHost(), 1), "bin/busybox", registryLogin(f.token))
	for arch, want := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		binary, err := elf.NewFile(strings.NewReader(files[arch]))
		if err != nil || binary.Machine != want {
			f.t.Errorf("the image for %s has no %s binary: %v", arch, want, err)
		}
	}
}
