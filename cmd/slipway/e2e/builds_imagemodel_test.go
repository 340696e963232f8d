//go:build e2e

package e2e

import (
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const (
	// imageRoundTime ends a round in which a step stalls.
	imageRoundTime = 12 * time.Minute
	outageTime     = 10 * time.Second

	coveredSlowTransfer = "slow transfer"
)

// TestE2EImagesAsIfAlone runs random workflows concurrently, which use the same few image names on hosts with different
// image stores. Each run must see and push what imagemodel predicts for it alone. Only after an operator's removal or in an
// outage may it fail instead, with the cause.
//
// The seed decides the workflows, their hosts and the faults, but not the timing. SLIPWAY_IMAGE_RUNS is a regular expression
// that selects runs by their names, such as r2[ac].
//
//test:suite e2e core chaos
//test:once
//test:long
func TestE2EImagesAsIfAlone(t *testing.T) {
	hosts := []imagemodel.Host{{Name: "one", Containerd: true}, {Name: "classic"}}
	size := imagemodel.Short
	if testkit.Full() {
		hosts = append(hosts, imagemodel.Host{Name: "two", Containerd: true})
		size = imagemodel.Long
	}
	m := startImageModel(t, hosts)
	if m == nil {
		return
	}
	selected := regexp.MustCompile(os.Getenv("SLIPWAY_IMAGE_RUNS"))
	for _, round := range imagemodel.Generate(testkit.Seed(t), hosts, size) {
		round.Runs = slices.DeleteFunc(round.Runs, func(r *imagemodel.Run) bool { return !selected.MatchString(r.Name) })
		m.runRound(round)
	}
	m.covered[coveredSlowTransfer] = int(m.storage.delayed.Load())
	m.covered[string(imagemodel.FaultOutage)] = int(m.storage.refused.Load())
	t.Logf("covered: %v", m.covered)
	if !testkit.Full() || selected.String() != "" || t.Failed() {
		return
	}
	for _, kind := range append(imagemodel.Kinds(), coveredSlowTransfer, string(imagemodel.FaultRemoval), string(imagemodel.FaultOutage)) {
		if m.covered[kind] == 0 {
			t.Errorf("the test proves too little: it had no %s", kind)
		}
	}
}

// imageModel is a fleet that runs the plans of imagemodel.
type imageModel struct {
	*storeFleet
	// files are in every run's repository.
	files   map[string]string
	covered map[string]int
}

// imageRun is a submitted run of the plan.
type imageRun struct {
	*imagemodel.Run
	id string
	// cause matches the explanation of a failure. It is nil if no fault has reached the run.
	cause   *regexp.Regexp
	resumed bool
}

// isExplainedBy reports whether a text names a fault that has reached the run.
func (r *imageRun) isExplainedBy(text string) bool {
	return r.cause != nil && r.cause.MatchString(text)
}

var (
	removalCause = regexp.MustCompile(`(slipway: |cannot start: ).*(slipway runs retry|has been deleted)`)
	outageCause  = regexp.MustCompile(`(?i)` + outageMessage + `|unavailable|\b50[0-4]\b`)
)

func startImageModel(t *testing.T, hosts []imagemodel.Host) *imageModel {
	t.Helper()
	f := startStoreFleet(t, hosts, 4)
	if f == nil {
		return nil
	}
	m := &imageModel{storeFleet: f, covered: map[string]int{}}
	m.files = map[string]string{imagemodel.BusyboxFile: staticBusybox(t), imagemodel.BulkFile: bulkArchive(t)}
	for name, image := range imagemodel.Published() {
		m.publish(name, image)
	}
	return m
}

func (m *imageModel) runRound(round imagemodel.Round) {
	m.storage.slow.Store(round.SlowTransfers)
	var runs []*imageRun
	for _, plan := range round.Runs {
		files, workflow := plan.Repository(dockerClients, waitForSignal)
		maps.Copy(files, m.files)
		files[imagemodel.ArchiveFile] = m.imageArchive(imagemodel.ArchivedName, imagemodel.Archived(plan.Name))
		runs = append(runs, &imageRun{Run: plan, id: m.startIn(m.newRepo(files), workflow)})
	}
	for _, r := range runs {
		m.awaitSignalPoint(r.id, r.Steps[0].ID)
	}
	for _, r := range runs {
		m.signal(r.id, r.Steps[0].ID)
	}
	m.awaitRound(runs)
	m.storage.slow.Store(false)
	m.eventually("the outage has ended", func() bool { return !m.storage.isDown() })
	for _, r := range runs {
		m.judge(r)
	}
}

// awaitRound injects the faults, and returns when all runs have finished.
func (m *imageModel) awaitRound(runs []*imageRun) {
	active := slices.Clone(runs)
	deadline := time.Now().Add(imageRoundTime)
	for len(active) > 0 {
		<-time.After(250 * time.Millisecond)
		active = slices.DeleteFunc(active, func(r *imageRun) bool { return m.show(r.id).Final })
		for _, r := range active {
			run := m.show(r.id)
			if time.Now().After(deadline) {
				m.t.Errorf("run %s does not finish: %s", r.Name, run.states())
				m.do("runs", "cancel", r.id)
				m.wait(r.id)
			}
			if r.Fault != "" && !r.resumed && run.step(m.t, imagemodel.PauseStep).State == "blocked" {
				m.inject(r, active)
			}
		}
	}
}

func (m *imageModel) inject(r *imageRun, active []*imageRun) {
	switch r.Fault {
	case imagemodel.FaultRemoval:
		if m.removeImagesOf(r) {
			m.covered[string(r.Fault)]++
			r.cause = removalCause
		}
	case imagemodel.FaultOutage:
		m.storage.failFor(outageTime)
		for _, other := range active {
			other.cause = outageCause
		}
	}
	m.must("step", "approve", r.id+"/"+imagemodel.PauseStep)
	r.resumed = true
}

// removeImagesOf deletes a run's own images from the engine of its first step, and reports whether there were any.
func (m *imageModel) removeImagesOf(r *imageRun) bool {
	engine := m.engines[r.Steps[0].Host.Name]
	list := func() []string {
		out, err := exec.Command("docker", "-H", engine, "images", "-q", "--filter", "label="+imagemodel.RunLabel+"="+r.Name).Output()
		if err != nil {
			m.t.Fatal(err)
		}
		return strings.Fields(string(out))
	}
	before := list()
	// The command fails for an image with children, or with several names after the first.
	_ = exec.Command("docker", append([]string{"-H", engine, "rmi", "-f"}, before...)...).Run()
	return len(list()) < len(before)
}
