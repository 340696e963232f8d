//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestE2ECacheModel runs random workflows of several branches concurrently on three agents, with cancels, retries
// and drains. Of the files that its run wrote in snapshot caches, each step must see what it sees when the run is
// alone on one empty host. That run must in turn match the prediction of its cachePlan.
//
// The seed decides the workflows and each run's fault, but not the placement or the timing.
//
//test:suite e2e core chaos
//test:once
//test:long
func TestE2ECacheModel(t *testing.T) {
	needs.Image(t, busybox)
	rounds := 4
	if testkit.Full() {
		rounds = 24
	}
	m := startCacheModel(t)
	defer t.Logf("covered: %v", m.covered)
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	kinds := random.Perm(cacheKinds)
	for round := range rounds {
		// Three rounds cover every kind of cache, and each round covers every stage.
		caches := map[string]string{}
		for i, path := range modelCachePaths {
			caches[path] = modelCache(path, kinds[(round*len(modelCachePaths)+i)%cacheKinds])
		}
		var runs []*cacheRun
		for stages := range slices.Chunk(random.Perm(len(cacheStages)), 3) {
			branch := m.addBranch(newCachePlan(random, caches, stages))
			for range 2 {
				runs = append(runs, &cacheRun{branch: branch, target: branch.randomTarget()})
			}
		}
		for i, fault := range random.Perm(len(runs)) {
			runs[i].fault = cacheFaults[fault%len(cacheFaults)]
		}
		m.runTogether(runs)
		for _, r := range runs {
			m.compare(r)
		}
		if t.Failed() {
			return
		}
	}
	events := []string{coveredSpread, coveredSeeded}
	for _, fault := range cacheFaults {
		if fault != faultNone {
			events = append(events, string(fault))
		}
	}
	for _, event := range events {
		if m.covered[event] == 0 {
			t.Errorf("the test proves too little: it had no %s", event)
		}
	}
}

// cacheFault is what the test does to a run at its target step.
type cacheFault string

const (
	faultNone       cacheFault = "no fault"
	faultCancelRun  cacheFault = "run canceled"
	faultCancelStep cacheFault = "step canceled"
	faultDrain      cacheFault = "host drained"
	faultDeadline   cacheFault = "host drained with a deadline"
	faultRetryFrom  cacheFault = "finished run retried"

	coveredSpread = "run on several hosts"
	coveredSeeded = "step with another run's files"
)

var cacheFaults = []cacheFault{faultNone, faultCancelRun, faultCancelStep, faultDrain, faultDeadline, faultRetryFrom}

// interrupts reports whether the target step must wait for the fault.
func (f cacheFault) interrupts() bool { return f != faultNone && f != faultRetryFrom }

// cacheModel has a fleet of three agents, and another one with a single host as the judge.
type cacheModel struct {
	t        *testing.T
	fleet    *fleet
	single   *fleet
	code     *repo
	branches int
	drained  map[string]time.Time // when to resume each agent
	covered  map[string]int
}

// cacheBranch is a plan with the results of its run alone.
type cacheBranch struct {
	*cachePlan
	name    string
	states  string
	digests map[string]string // by step
}

// cacheRun is a run of a branch on the three agents.
type cacheRun struct {
	branch *cacheBranch
	fault  cacheFault
	target string

	id                          string
	injected, retried, finished bool
}

func startCacheModel(t *testing.T) *cacheModel {
	t.Helper()
	f := startFleet(t, noDocker())
	own := strings.TrimSpace(f.must("agent", "ls", "-o", "name").stdout)
	f.must("agent", "drain", own)
	for _, name := range []string{"h1", "h2", "h3"} {
		f.kit(f.path(name))
		f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "process,docker"}, true)
	}
	return &cacheModel{
		t: t, fleet: f, single: startFleet(t, withFlags("--no-private-engines")), code: f.newRepo(nil),
		drained: map[string]time.Time{}, covered: map[string]int{},
	}
}

// addBranch commits a plan, and runs it alone. That run has a repository and a workflow name of its own, so it finds no cache.
func (m *cacheModel) addBranch(p *cachePlan) *cacheBranch {
	m.branches++
	b := &cacheBranch{cachePlan: p, name: fmt.Sprint("branch", m.branches), digests: map[string]string{}}
	m.code.git("checkout", "-qb", b.name, "main")
	m.code.commit(p.files)

	run := m.single.wait(m.single.startIn(m.single.newRepo(p.files), "name: "+b.name+"\n"+p.yaml.String()))
	b.states = run.states()
	var problems []string
	for _, s := range p.steps {
		log := m.single.currentLog(run.ID, s.id)
		b.digests[s.id] = digestInLog.FindString(log)
		if b.digests[s.id] != s.digest {
			problems = append(problems, fmt.Sprintf("step %s\n      sees %s\n predicted %s", s.id, b.digests[s.id], s.digest))
		}
		if strings.Contains(log, seededMark) {
			problems = append(problems, "the host was not empty for step "+s.id)
		}
	}
	m.report(m.single, run, b, "alone", problems)
	return b
}

// runTogether keeps four runs active, so that the later ones find the versions of the earlier.
// A host keeps the versions of only three passed runs, so the run that is retried after passing starts last,
// beside at most two others.
func (m *cacheModel) runTogether(runs []*cacheRun) {
	last := slices.IndexFunc(runs, func(r *cacheRun) bool { return r.fault == faultRetryFrom })
	waiting := slices.Concat(runs[:last], runs[last+1:], runs[last:last+1])
	var active []*cacheRun
	deadline := time.Now().Add(2 * testkit.Timeout)
	for len(waiting)+len(active) > 0 {
		if len(waiting) > 1 && len(active) < 4 || len(waiting) == 1 && len(active) < 3 {
			m.start(waiting[0])
			active = append(active, waiting[0])
			waiting = waiting[1:]
		}
		for _, r := range active {
			run := m.fleet.show(r.id)
			if time.Now().After(deadline) {
				m.t.Fatalf("run %s (%s at %s) does not finish:\n%s", r.id, r.fault, r.target, m.fleet.do("runs", "show", r.id))
			}
			m.advance(r, run)
		}
		active = slices.DeleteFunc(active, func(r *cacheRun) bool { return r.finished })
		m.resumeAgents()
		<-time.After(100 * time.Millisecond)
	}
}

func (m *cacheModel) start(r *cacheRun) {
	var flags []string
	if r.fault.interrupts() {
		flags = []string{"--param", "hold=" + r.target}
	}
	m.code.git("checkout", "-q", r.branch.name)
	r.id = m.fleet.startIn(m.code, "name: ci\n"+r.branch.yaml.String(), flags...)
}

// advance injects a run's fault, and retries the run once if the fault calls for that.
func (m *cacheModel) advance(r *cacheRun, run *runJSON) {
	canceled := r.injected && (r.fault == faultCancelRun || r.fault == faultCancelStep)
	switch {
	case !run.Final:
		m.inject(r, run)
	case r.retried:
		r.finished = true
	case r.fault == faultRetryFrom:
		m.fleet.must("runs", "retry", r.id, "--from", r.target)
		m.covered[string(r.fault)]++
		r.retried = true
	case canceled && run.states() != r.branch.states:
		m.fleet.must("runs", "retry", r.id)
		r.retried = true
	default:
		r.finished = true
	}
}

// inject applies the fault if the target step waits for it.
func (m *cacheModel) inject(r *cacheRun, run *runJSON) {
	step := run.step(m.t, r.target)
	if r.injected || !r.fault.interrupts() || len(step.Attempts) != 1 {
		return
	}
	holding := holdingInLog.FindStringSubmatch(m.fleet.currentLog(r.id, r.target))
	if holding == nil {
		return
	}
	agent := step.Attempts[0].Agent
	if agent == "" { // it was assigned after the run was read
		return
	}
	r.injected = true
	var err error
	switch r.fault {
	case faultCancelRun:
		err = m.call("RunService/CancelRun", map[string]any{"run": r.id})
	case faultCancelStep:
		err = m.call("RunService/CancelStep", map[string]any{"run": r.id, "step": step.ID})
	case faultDeadline:
		m.drain(agent, time.Millisecond)
	default:
		m.drain(agent, 0)
		err = os.WriteFile(filepath.Join(holding[1], "proceed"), nil, 0o644)
	}
	if err != nil { // another run's drain may have stopped the step
		m.t.Logf("run %s missed its fault (%s): %v", r.id, r.fault, err)
		return
	}
	m.covered[string(r.fault)]++
}

func (m *cacheModel) call(method string, request map[string]any) error {
	return m.fleet.api().call(method, request, &struct{}{})
}

func (m *cacheModel) drain(agent string, deadline time.Duration) {
	err := m.call("AdminService/DrainAgent", map[string]any{"agent": agent, "deadline_seconds": deadline.Seconds()})
	if err != nil {
		m.t.Fatal(err)
	}
	m.drained[agent] = time.Now().Add(2 * time.Second)
}

func (m *cacheModel) resumeAgents() {
	for agent, until := range m.drained {
		if time.Now().After(until) {
			m.fleet.must("agent", "resume", agent)
			delete(m.drained, agent)
		}
	}
}

// The lines that cacheModelScript prints.
var (
	digestInLog     = regexp.MustCompile(`(?m)^digest .*`)
	holdingInLog    = regexp.MustCompile(`(?m)^holding in (.*)\n`)
	unfinishedInLog = regexp.MustCompile(`(?m)^unfinished: .*`)
)

const seededMark = "from another run: "

// compare checks the last attempt of each step against the run alone. An earlier attempt may have followed a canceled step.
func (m *cacheModel) compare(r *cacheRun) {
	run := m.fleet.show(r.id)
	var problems []string
	if run.states() != r.branch.states {
		problems = append(problems, fmt.Sprintf("the steps\n ended %s\n alone %s", run.states(), r.branch.states))
	}
	hosts := map[string]bool{}
	for _, s := range run.Steps {
		log := m.fleet.currentLog(r.id, s.ID)
		digest := digestInLog.FindString(log)
		if digest != r.branch.digests[s.ID] {
			problems = append(problems, fmt.Sprintf("step %s\n  sees %s\n alone %s", s.ID, digest, r.branch.digests[s.ID]))
		}
		if digest != "" {
			m.covered["digest"]++
			hosts[s.last(m.t).Agent] = true
		}
		if strings.Contains(log, seededMark) {
			m.covered[coveredSeeded]++
		}
	}
	if len(hosts) > 1 {
		m.covered[coveredSpread]++
	}
	m.report(m.fleet, run, r.branch, fmt.Sprintf("on three agents (%s at %s)", r.fault, r.target), problems)
}

// report fails the test if a run has problems, or if any of its attempts got the copy of an unfinished one.
// The first failure also prints the workflow and the logs.
func (m *cacheModel) report(f *fleet, run *runJSON, b *cacheBranch, where string, problems []string) {
	var details strings.Builder
	for _, s := range run.Steps {
		fmt.Fprintf(&details, "=== %s: %s\n", s.ID, b.files["plan/"+s.ID])
		for i, a := range s.Attempts {
			var log string
			if i == len(s.Attempts)-1 {
				log = f.currentLog(run.ID, s.ID)
			} else {
				log = f.do("logs", fmt.Sprintf("%s/%s#%d", run.ID, s.ID, a.Number), "--raw").stdout
			}
			for _, line := range unfinishedInLog.FindAllString(log, -1) {
				problems = append(problems, fmt.Sprintf("step %s#%d got a copy that is %s", s.ID, a.Number, line))
			}
			fmt.Fprintf(&details, "--- attempt %d on %s: %s %s %s\n%s", a.Number, a.Agent, a.State, a.Reason, a.Message, log)
		}
	}
	if len(problems) == 0 {
		return
	}
	if !m.t.Failed() {
		problems = append(problems, b.yaml.String(), details.String())
	}
	m.t.Errorf("run %s of %s %s:\n%s", run.ID, b.name, where, strings.Join(problems, "\n"))
}
