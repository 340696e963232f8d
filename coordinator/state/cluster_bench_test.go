package state

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// BenchmarkApply measures an entry of one command among n runs of 50 steps, including publishing the view: it must
// not grow with n.
func BenchmarkApply(b *testing.B) {
	for _, n := range []int{100, 10_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := New()
			var steps []ci.Step
			for i := range 50 {
				steps = append(steps, def(fmt.Sprintf("step-%d", i)))
			}
			hash, parts, err := PackWorkflow(&ci.Workflow{Name: "w", Steps: steps})
			if err != nil {
				b.Fatal(err)
			}
			index := uint64(0)
			do := func(op Op) {
				index++
				if err := s.Apply(index, Entry{Commands: []Command{{Actor: ci.System, Op: op}}})[0]; err != nil {
					b.Fatal(err)
				}
			}
			do(&CreateTenant{Tenant: ci.Tenant{ID: "default", MaxQueued: 1 << 30}})
			do(&PutWorkflow{Hash: hash, Parts: 1, Data: parts[0].Data})
			for i := range n {
				do(&CreateRun{Run: ci.Run{ID: ci.RunID(fmt.Sprintf("r%06d", i)), Tenant: "default", WorkflowHash: hash}})
			}
			do(&RegisterAgent{Agent: agentOf("a1", 1<<30)})
			b.ReportAllocs()
			i := 0
			for b.Loop() {
				id := ci.AttemptID(fmt.Sprintf("t%d", i))
				run := ci.RunID(fmt.Sprintf("r%06d", i%n))
				do(&QueueAttempt{Run: run, Step: "step-7", Attempt: id})
				do(&AssignAttempt{Run: run, Step: "step-7", Attempt: id, Agent: "a1"})
				do(&UnacceptAttempt{Run: run, Step: "step-7", Attempt: id, Fence: s.View().Fence()})
				i++
			}
		})
	}
}

// BenchmarkEvents measures what events add to an entry, and what a full log of them takes: the same attempt
// lifecycles with the recorder and without it.
func BenchmarkEvents(b *testing.B) {
	perOp := map[bool]float64{}
	for _, events := range []bool{false, true} {
		b.Run(fmt.Sprint("events=", events), func(b *testing.B) {
			s, heapBefore := New(), heap()
			if !events {
				s.t.runs.onChange, s.t.agents.onChange, s.t.tenants.onChange, s.t.tokens.onChange = nil, nil, nil, nil
			}
			hash, parts, err := PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{def("a"), def("b"), def("c")}})
			if err != nil {
				b.Fatal(err)
			}
			index := uint64(0)
			do := func(op Op) {
				index++
				if err := s.Apply(index, Entry{Commands: []Command{{Actor: ci.System, Op: op}}})[0]; err != nil {
					b.Fatal(err)
				}
			}
			do(&CreateTenant{Tenant: ci.Tenant{ID: "default", MaxQueued: 1 << 30}})
			do(&PutWorkflow{Hash: hash, Parts: 1, Data: parts[0].Data})
			do(&RegisterAgent{Agent: agentOf("a1", 1<<30)})
			b.ReportAllocs()
			n := 0
			for b.Loop() {
				run := ci.RunID(fmt.Sprintf("r%06d", n))
				do(&CreateRun{Run: ci.Run{ID: run, Tenant: "default", WorkflowHash: hash}})
				for _, step := range []string{"a", "b", "c"} {
					id := ci.AttemptID(fmt.Sprintf("t%d%s", n, step))
					do(&QueueAttempt{Run: run, Step: step, Attempt: id})
					do(&AssignAttempt{Run: run, Step: step, Attempt: id, Agent: "a1"})
					do(&LoseAttempt{Run: run, Step: step, Attempt: id, Fence: s.View().Fence()})
					do(&EndStep{Run: run, Step: step, Generation: 1, State: ci.StepLost})
				}
				do(&SetRun{Run: run, State: ci.RunFailed})
				n++
			}
			perOp[events] = float64(b.Elapsed().Nanoseconds()) / float64(b.N)
			if !events {
				return
			}
			b.ReportMetric(perOp[true]/perOp[false], "x-time")
			with, count := heap(), s.View().EventCount()
			var big, small bytes.Buffer
			if err := s.Snapshot().Persist(&big); err != nil {
				b.Fatal(err)
			}
			t := s.t
			t.events = eventLog{}
			s.replace(t)
			if err := s.Snapshot().Persist(&small); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(count), "events")
			b.ReportMetric((float64(with)-float64(heap()))/float64(count), "heap-B/event")
			b.ReportMetric(float64(with-heapBefore)/(1<<20), "heap-MiB")
			b.ReportMetric(float64(big.Len()-small.Len())/float64(count), "snapshot-B/event")
			runtime.KeepAlive(s)
		})
	}
}

func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkFinishedRun measures what a finished run of five steps takes in memory and
// in a snapshot, and what is left of it once it is archived.
func BenchmarkFinishedRun(b *testing.B) {
	const n = 2000
	for b.Loop() {
		w := newQuick(b)
		before, size := heap(), w.snapshot()
		var ids []ArchivedRun
		for i := range n {
			id := ci.RunID(fmt.Sprintf("01kcrun%019d", i))
			w.completeRun(id)
			ids = append(ids, ArchivedRun{ID: id, Index: w.s.View().Run(id).Index})
		}
		full, packed := heap(), w.snapshot()
		for len(ids) > 0 {
			w.do(&ArchiveRuns{Runs: ids[:100]})
			ids = ids[100:]
		}
		w.now += ci.ClusterTime(2 * awayLife)
		for w.s.View().t.away.len() > 0 {
			w.do(&Tick{})
		}
		b.ReportMetric(float64(full-before)/n, "B/run")
		b.ReportMetric(float64(packed-size)/n, "snapshot-B/run")
		b.ReportMetric(float64(heap()-before)/n, "B/archived")
	}
}

// quick is a store to which ops are applied without the checks of world.
type quick struct {
	b    *testing.B
	s    *Store
	hash string
	now  ci.ClusterTime
	wall time.Time
}

func newQuick(b *testing.B) *quick {
	w := &quick{b: b, s: New(), wall: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	w.s.t.runs.onChange = nil // events have a log of their own, of a fixed size
	var steps []ci.Step
	for i := range 5 {
		steps = append(steps, def(fmt.Sprintf("step-%d", i)))
	}
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "w", Steps: steps})
	if err != nil {
		b.Fatal(err)
	}
	w.hash = hash
	w.do(&CreateTenant{Tenant: ci.Tenant{ID: "default"}})
	w.do(&parts[0])
	w.do(&RegisterAgent{Agent: agentOf("a1", 4)})
	return w
}

// do applies an op after a round trip through the codec.
func (w *quick) do(op Op) {
	w.b.Helper()
	data, err := EncodeEntry(Entry{Stamp: Stamp{Wall: w.wall, Cluster: w.now}, Commands: []Command{{Actor: ci.System, Op: op}}})
	if err != nil {
		w.b.Fatal(err)
	}
	if err := w.s.ApplyEntry(w.s.View().Index()+1, data)[0]; err != nil {
		w.b.Fatalf("%s: %v", op.Name(), err)
	}
}

func (w *quick) snapshot() int {
	var out bytes.Buffer
	if err := w.s.Snapshot().Persist(&out); err != nil {
		w.b.Fatal(err)
	}
	return out.Len()
}

// completeRun takes a run of process steps through its entire lifecycle.
func (w *quick) completeRun(id ci.RunID) {
	sha := fmt.Sprintf("%x", sha256.Sum256([]byte(id)))
	w.do(&CreateRun{Run: ci.Run{
		ID: id, Tenant: "default", WorkflowHash: w.hash, Params: map[string]string{"suite": "fast"},
		Source: ci.Source{Repo: "https://git.example.com/shop/web", SHA: sha[:40], Ref: "refs/heads/main", Branch: "main"},
	}})
	for i := range 5 {
		step, at := fmt.Sprintf("step-%d", i), ci.AttemptID(fmt.Sprintf("%s%d", id[1:], i))
		w.do(&QueueAttempt{Run: id, Step: step, Attempt: at})
		w.do(&AssignAttempt{Run: id, Step: step, Attempt: at, Agent: "a1"})
		fence := w.s.View().Fence()
		w.do(&AcceptAttempt{Run: id, Step: step, Attempt: at, Fence: fence, Agent: "a1", Incarnation: 1})
		w.do(&ReportAttempt{
			Run: id, Step: step, Attempt: at, Fence: fence, Agent: "a1", Incarnation: 1, Phase: PhaseFinal, Outcome: ci.AttemptSucceeded,
			Exited: true, Log: ci.LogManifest{Lines: 100, Bytes: 5000, Chunks: 1, SHA256: sha}, StartedAt: w.wall, FinishedAt: w.wall,
		})
		w.do(&EndStep{Run: id, Step: step, Generation: 1, State: ci.StepPassed, Result: at})
	}
	w.do(&SetRun{Run: id, State: ci.RunPassed})
}

// BenchmarkRecovery measures the two parts of a restart with a long queue: replaying the log, and loading a snapshot.
func BenchmarkRecovery(b *testing.B) {
	const tenants, runs, batch = 200, 60_000, 12
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{def("test")}})
	if err != nil {
		b.Fatal(err)
	}
	commands := []Command{{Actor: ci.System, Op: &parts[0]}}
	for i := range tenants {
		commands = append(commands, Command{Actor: ci.System, Op: &CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(fmt.Sprint("team-", i))}}})
	}
	var log [][]byte
	for i := range runs {
		tenant, run := ci.TenantID(fmt.Sprint("team-", i%tenants)), ci.RunID(id.New())
		source := ci.Source{
			Repo: "https://git.example.com/" + string(tenant), SHA: fmt.Sprintf("%x", sha256.Sum256([]byte(run)))[:40], Ref: "refs/heads/main", Branch: "main",
		}
		commands = append(commands,
			Command{Key: id.New(), Actor: ci.Actor{Kind: ci.ActorUser, Name: "ann"}, Op: &CreateRun{Run: ci.Run{ID: run, Tenant: tenant, WorkflowHash: hash, Source: source}}},
			Command{Actor: ci.System, Op: &QueueAttempt{Run: run, Step: "test", Attempt: ci.AttemptID(id.New())}})
		if (i+1)%batch == 0 {
			entry, err := EncodeEntry(Entry{Commands: commands})
			if err != nil {
				b.Fatal(err)
			}
			log, commands = append(log, entry), nil
		}
	}
	replay := func(b *testing.B) *Store {
		s := New()
		for i, entry := range log {
			if err := errors.Join(s.ApplyEntry(uint64(i+1), entry)...); err != nil {
				b.Fatal(err)
			}
		}
		return s
	}
	b.Run("replay", func(b *testing.B) {
		for b.Loop() {
			replay(b)
		}
	})
	b.Run("load", func(b *testing.B) {
		var snapshot bytes.Buffer
		if err := replay(b).Snapshot().Persist(&snapshot); err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if err := New().Restore(bytes.NewReader(snapshot.Bytes())); err != nil {
				b.Fatal(err)
			}
		}
	})
}
