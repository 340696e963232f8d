//go:build e2e

package zones

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// hostFault breaks one host, and returns the repair.
type hostFault struct {
	name  string
	begin func(t *testing.T, h *serviceHost) (repair func())
}

var hostFaults = []hostFault{
	{"registry", func(t *testing.T, h *serviceHost) func() { return refuse(t, h, "tcp", "5000") }},
	{"git", func(t *testing.T, h *serviceHost) func() { return refuse(t, h, "tcp", "8000") }},
	{"dns", func(t *testing.T, h *serviceHost) func() { return refuse(t, h, "udp", "53") }},
	{"bucket", func(t *testing.T, h *serviceHost) func() { return refuse(t, h, "tcp", "9000") }},
	{"disk", makeReadOnly},
	{"engine", func(t *testing.T, h *serviceHost) func() {
		h.engine.signal(t, syscall.SIGSTOP)
		return func() { h.engine.signal(t, syscall.SIGCONT) }
	}},
	{"cache", makeCachesUnreadable},
}

func makeReadOnly(t *testing.T, h *serviceHost) (repair func()) {
	run(t, "mount", "--bind", h.dir, h.dir)
	run(t, "mount", "-o", "remount,bind,ro", h.dir)
	return func() { run(t, "mount", "-o", "remount,bind,rw", h.dir) }
}

// unreadable is a directory on a failed disk.
type unreadable struct{ fs.Inode }

func (*unreadable) Lookup(context.Context, string, *fuse.EntryOut) (*fs.Inode, syscall.Errno) {
	return nil, syscall.EIO
}

func (*unreadable) Opendir(context.Context) syscall.Errno { return syscall.EIO }

func makeCachesUnreadable(t *testing.T, h *serviceHost) (repair func()) {
	needs.Device(t, "/dev/fuse").Close()
	_, err := fs.Mount(h.dir+"/cache", &unreadable{}, &fs.Options{MountOptions: fuse.MountOptions{DirectMountStrict: true}})
	if err != nil {
		t.Fatal(err)
	}
	return func() { run(t, "umount", "--lazy", h.dir+"/cache") }
}

// TestE2EBadHost breaks one of three hosts at a time while the queue is full. CI takes two of the faults.
//
//test:suite e2e chaos
//test:long
func TestE2EBadHost(t *testing.T) {
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0)) //nolint:gosec // a schedule
	f := newBuildFleet(t)
	for _, i := range random.Perm(len(hostFaults))[:times(2, len(hostFaults))] {
		h := f.hosts[random.IntN(len(f.hosts))]
		if !t.Run(hostFaults[i].name, func(t *testing.T) { f.survive(t, h, hostFaults[i]) }) {
			return
		}
	}
	withdrawals := f.withdrawals(t)
	t.Run("build", f.moveBuild)
	t.Run("outage", f.surviveOutage)
	t.Run("typo", f.surviveMissingImages)
	if got := f.withdrawals(t); got != withdrawals {
		t.Errorf("faults of no host have withdrawn %d:\n%s", got-withdrawals, f.must(t, "audit", "ls"))
	}
}

func (f *buildFleet) withdrawals(t *testing.T) int {
	return strings.Count(f.must(t, "audit", "ls", "-o", "json"), `"agent.withdraw"`)
}

func (f *buildFleet) survive(t *testing.T, h *serviceHost, fault hostFault) {
	before := f.build(t, 8, works(2))
	until(t, "the host runs a step", func() bool {
		return slices.ContainsFunc(f.get(t, before).GetSteps(), func(s *client.Step) bool { return startedOn(s, h) })
	})
	repair := fault.begin(t, h)
	repaired := false
	defer func() {
		if !repaired {
			repair()
		}
	}()
	began := time.Now()
	runs := []string{before, f.build(t, 12, works(2))}
	until(t, "the host is unhealthy", func() bool {
		waits := func(s *client.Step) bool { return s.GetState() == "queued" }
		if len(runs) < 4 && !slices.ContainsFunc(f.get(t, runs[len(runs)-1]).GetSteps(), waits) {
			runs = append(runs, f.build(t, 6, works(2)))
		}
		return f.agentOf(t, h).GetState() == "unhealthy"
	})
	health := f.agentOf(t, h).GetHealth()
	t.Logf("%s was unhealthy after %s: %v", h.host.name, time.Since(began).Round(time.Second), health)
	for _, command := range [][]string{{"agent", "ls"}, {"cluster", "status"}} {
		// The details of a cause can change between two calls.
		cause, _, _ := strings.Cut(health.GetCause(), ":")
		out, _ := f.on(&host{addr: hub}, command...)
		if cause == "" || !strings.Contains(out, cause) {
			t.Errorf("slipway %v does not show the cause %q:\n%s", command, cause, out)
		}
	}
	// What the host had started may need the repair to finish. No other step does.
	for _, id := range runs {
		f.awaitOthers(t, id, h)
	}
	for _, other := range f.hosts {
		if state := f.agentOf(t, other).GetState(); (state == "unhealthy") != (other == h) {
			t.Errorf("%s is %s", other.host.name, state)
		}
	}

	repair()
	repaired = true
	testkit.Within(t, 2*patience, "the host returns", func() bool { return f.agentOf(t, h).GetState() == "ready" })
	for _, id := range runs {
		f.final(t, id)
	}
	after := f.final(t, f.build(t, 6, works(2)))
	used := slices.ContainsFunc(after.GetSteps(), func(s *client.Step) bool { return startedOn(s, h) })
	if after.GetState() != "passed" || !used {
		t.Errorf("after the repair, the host does not work:\n%s", text(after))
	}
}

// awaitOthers waits until all steps of a run that have not started on a host have passed.
func (f *buildFleet) awaitOthers(t *testing.T, id string, h *serviceHost) {
	t.Helper()
	var open *client.Step
	testkit.Within(t, 2*patience, "the other steps pass", func() bool {
		for _, s := range f.get(t, id).GetSteps() {
			if s.GetState() == "passed" || startedOn(s, h) {
				continue
			}
			if s.GetFinishedAt() != nil {
				t.Fatalf("a step has failed: %v", s)
			}
			open = s
			return false
		}
		return true
	}, func() any { return open })
}

// moveBuild starts a build on a host that cannot reach the registry of its base.
func (f *buildFleet) moveBuild(t *testing.T) {
	base := strings.Replace(stepImage, "busybox", "base", 1)
	run(t, "sh", "-ec", `export DOCKER_HOST="$1"; docker tag "$2" "$3"; docker push "$3"; docker rmi "$3"; echo "FROM $3" >"$4/Dockerfile"`,
		"sh", f.hosts[0].socket(), localStepImage, base, f.project)
	broken := f.hosts[2]
	defer refuse(t, broken, "tcp", "5000")()
	for _, h := range f.hosts[:2] {
		f.must(t, "agent", "drain", h.host.name)
	}
	id := f.submitChange(t, "steps: [{ id: image, build: { name: app } }]")
	f.step(t, id, "image", "starts on the broken host", func(s *client.Step) bool { return startedOn(s, broken) })
	for _, h := range f.hosts[:2] {
		f.must(t, "agent", "resume", h.host.name)
	}
	r := f.final(t, id)
	if r.GetState() != "passed" || r.GetSteps()[0].GetAttempts()[0].GetReason() != "image_pull" {
		t.Errorf("the build has not moved:\n%s", text(r))
	}
}

// surviveOutage takes the registry from all hosts. When it returns, each step starts after it has failed on other hosts.
func (f *buildFleet) surviveOutage(t *testing.T) {
	var repairs []func()
	for _, h := range f.hosts {
		repairs = append(repairs, refuse(t, h, "tcp", "5000"))
	}
	id := f.build(t, 9, works(0)+", retry: [{ on: [image_pull], limit: 20, backoff: 3s }]")
	until(t, "every step has failed twice", func() bool {
		return !slices.ContainsFunc(f.get(t, id).GetSteps(), func(s *client.Step) bool { return len(s.GetAttempts()) < 3 })
	})
	for _, repair := range repairs {
		repair()
	}
	if r := f.final(t, id); r.GetState() != "passed" {
		t.Errorf("the run is %s:\n%s", r.GetState(), text(r))
	}
}

// surviveMissingImages runs steps whose image does not exist, and steps whose image only one host has.
func (f *buildFleet) surviveMissingImages(t *testing.T) {
	missing := strings.Replace(stepImage, "busybox", "bizybox", 1)
	typo := f.final(t, f.build(t, 6, fmt.Sprintf("image: %q, run: exit 0", missing)))
	for _, s := range typo.GetSteps() {
		if s.GetReason() != "image_pull" || len(s.GetAttempts()) != 4 {
			t.Errorf("want image_pull after four attempts: %v", s)
		}
	}

	_, err := f.hosts[0].docker("tag", localStepImage, missing)
	if err != nil {
		t.Fatal(err)
	}
	local := f.final(t, f.submit(t, fmt.Sprintf("steps: [{ id: test, shards: 8, image: %q, run: sleep 1 }]", missing)))
	moved := slices.ContainsFunc(local.GetSteps(), func(s *client.Step) bool {
		return slices.ContainsFunc(s.GetAttempts(), func(a *pb.Attempt) bool { return a.GetState() == "rejected" })
	})
	if local.GetState() != "passed" || !moved {
		t.Errorf("the steps did not move to the host with the image:\n%s", text(local))
	}
}
