package state

import (
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// FuzzApply applies random sequences of ops, most of them nonsense. Nothing
// may panic or break an invariant.
func FuzzApply(f *testing.F) {
	for seed := range int64(8) {
		b := make([]byte, 400)
		rand.New(rand.NewSource(seed)).Read(b)
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		w := newWorld(t)
		g := &garbage{data: data, w: w, left: make(map[ci.RunID]*ci.Run)}
		w.must(&CreateTenant{Tenant: ci.Tenant{ID: "small", MaxQueued: 6}})
		w.create("r0", diamond()...)
		for n := 0; len(g.data) > 0 && n < 300; n++ {
			cmds := make([]Command, 1+g.below(3))
			for i := range cmds {
				cmds[i] = Command{Actor: pick(g, ci.System, user), Op: g.op()}
				if g.below(8) == 0 {
					cmds[i].Key = pick(g, "k1", "k2", "k3")
				}
			}
			w.now += time.Duration(g.below(4)) * time.Hour
			for i, err := range w.apply(cmds...) {
				if err != nil && ci.KindOf(err) == ci.Internal {
					t.Fatalf("%s %+v: %v", cmds[i].Op.Name(), cmds[i].Op, err)
				}
			}
		}
		if err := w.past.unchanged(); err != nil {
			t.Fatal(err)
		}
		if n, _ := w.s.View().Quarantined(); n > 0 {
			t.Fatalf("%d entries panicked", n)
		}
	})
}

// FuzzDecodeEntry decodes garbage: an error or an entry, never a panic.
func FuzzDecodeEntry(f *testing.F) {
	for _, mk := range opFactories {
		data, err := EncodeEntry(Entry{Commands: []Command{{Op: mk()}}})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := DecodeEntry(data)
		if err != nil {
			return
		}
		again, err := EncodeEntry(e)
		if err != nil {
			t.Fatalf("cannot encode what was decoded: %v", err)
		}
		if _, err := DecodeEntry(again); err != nil {
			t.Fatalf("cannot decode what was encoded: %v", err)
		}
	})
}

// garbage turns bytes into ops.
type garbage struct {
	data []byte
	w    *world
	left map[ci.RunID]*ci.Run // records of the runs that may be archived
}

func (g *garbage) below(n int) int {
	if len(g.data) == 0 {
		return 0
	}
	b := g.data[0]
	g.data = g.data[1:]
	return int(b) % n
}

func pick[T any](g *garbage, list ...T) T { return list[g.below(len(list))] }

func (g *garbage) run() ci.RunID { return ci.RunID(fmt.Sprintf("r%d", g.below(4))) }

func (g *garbage) stepID() string {
	return pick(g, "build", "unit", "lint", "ship", "report", "s", "nobody")
}

// target returns a run and step and, most of the time, the step's last attempt.
func (g *garbage) target() (ci.RunID, string, *ci.Attempt) {
	run, step := g.run(), g.stepID()
	none := &ci.Attempt{ID: ci.AttemptID(fmt.Sprintf("x%d", g.below(250)))}
	if r := g.w.s.View().Run(run); r != nil && g.below(8) > 0 {
		if s := r.Step(step); s != nil && len(s.Attempts) > 0 {
			return run, step, s.Attempts[len(s.Attempts)-1]
		}
	}
	return run, step, none
}

func (g *garbage) anyState() ci.AttemptState {
	return pick(g, append([]ci.AttemptState{0, -1, 99}, ci.AttemptStates...)...)
}

func (g *garbage) stepState() ci.StepState {
	return pick(g, ci.StepPassed, ci.StepFailed, ci.StepSoftFailed, ci.StepCanceled, ci.StepTimedOut, ci.StepExpired,
		ci.StepSkipped, ci.StepNotRun, ci.StepLost, ci.StepRunning, "")
}

func (g *garbage) reason() ci.Reason {
	return pick(g, ci.ReasonNone, ci.ReasonExitCode, ci.ReasonFailFast, ci.ReasonTimeout, "nonsense")
}

func (g *garbage) op() Op {
	switch g.below(3) {
	case 0:
		return g.personOp()
	case 1:
		return g.fleetOp()
	default:
		return g.attemptOp()
	}
}

func (g *garbage) personOp() Op {
	run, step, _ := g.target()
	switch g.below(8) {
	case 6, 7:
		return g.archiveOp(run)
	case 0:
		if g.left[run] != nil { // IDs are never reused
			return &Tick{}
		}
		hash := ""
		g.w.s.View().RunsDesc("", func(r *ci.Run) bool { hash = r.WorkflowHash; return g.below(2) == 0 })
		return &CreateRun{Run: ci.Run{
			ID: run, Tenant: pick[ci.TenantID](g, "default", "small", "nobody", ""), WorkflowHash: pick(g, hash, hash, "nothing"),
			Only: pick(g, nil, nil, []string{step}), Skip: pick(g, nil, nil, []string{step}),
		}}
	case 1:
		return &CancelRun{Run: run, Hard: g.below(2) == 0, Reason: g.reason()}
	case 2, 3:
		return &RetryRun{
			Run: run, Mode: pick(g, RetryFailed, RetryFrom, RetrySteps, "nonsense"), From: g.stepID(),
			Steps: []string{step, g.stepID()}, Params: pick(g, nil, map[string]string{"p": "1"}, map[string]string{"q": ""}),
		}
	case 4:
		return &SkipStep{Run: run, Step: step, Note: pick(g, "", "why")}
	default:
		return &CancelStep{Run: run, Step: step}
	}
}

// archiveOp archives a run, or unarchives it from its latest record.
func (g *garbage) archiveOp(run ci.RunID) Op {
	if r := g.w.s.View().Run(run); r != nil {
		g.left[run] = r
		return &ArchiveRuns{Runs: []ArchivedRun{{ID: run, Index: r.Index - uint64(g.below(8)/7)}, {ID: g.run(), Index: 3}}}
	}
	old := g.left[run]
	if old == nil || g.below(8) == 0 {
		hashes := append([]string{"none"}, g.w.s.View().IdleWorkflows(0)...)
		return pick[Op](g, &DropWorkflows{Hashes: hashes}, &ArchiveAudit{To: AuditKey{Index: uint64(g.below(99))}},
			&StartAuditChain{Gone: uint64(g.below(2))}, &DropEvents{To: EventCursor{Index: uint64(g.below(99))}},
			&RestoreRun{Run: run, Part: g.below(3), Parts: 2, Data: g.data[:min(len(g.data), 3)]})
	}
	ops, err := ReturnRun(old)
	if err != nil {
		g.w.t.Fatal(err)
	}
	return pick(g, ops[1], ops[1], ops[0])
}

func (g *garbage) fleetOp() Op {
	id := pick[ci.AgentID](g, "a1", "a2", "n1", "", "b\x00d")
	switch g.below(12) {
	case 11:
		return pick(g, append(scalingOps(), refreshOps()...)...)
	case 9, 10:
		return g.nodeOp()
	case 7:
		return pick[Op](g,
			&DrainAgent{ID: id, Note: pick(g, "", "n"), Deadline: time.Duration(g.below(3)-1) * time.Minute, Stop: g.below(2) == 0},
			&ResumeAgent{ID: id}, &AgentRefuses{ID: id, Incarnation: uint64(g.below(3)), Why: pick(g, "", "full"), Failing: g.below(4) == 0},
			&WithdrawAgent{ID: id, Withdrawal: ci.Withdrawal{Reason: ci.ReasonCheckout, Interval: time.Minute}},
			&PostponeAgentCheck{ID: id, Interval: time.Duration(g.below(3)-1) * time.Minute}, &ReadmitAgent{ID: id},
			&UpdateImageMirror{Disable: g.below(2) == 0, Remove: pick(g, "", "docker.io"), Add: &MirroredRegistry{Name: pick(g, "a.example", "")}},
			&RemoveCaches{Tenant: pick[ci.TenantID](g, "default", "none"), Key: pick(g, "", "k"), Prefix: g.below(2) == 0}, &RecordPreflight{Token: string(id)})
	case 0:
		a := agentOf(id, 1+g.below(3))
		// Keep the capacity, which must not fall below the agent's load.
		if old := g.w.s.View().Agent(id); old != nil {
			a.Slots = old.Slots
		}
		a.BootID = pick(g, "boot1", "boot1", "boot2")
		return &RegisterAgent{Agent: a}
	case 1:
		return &CheckpointAgents{Seen: []AgentSeen{{ID: id, Wall: g.w.stamp().Wall}}}
	case 2:
		return &AgentSilent{ID: id}
	case 3:
		return &AgentHeard{ID: id}
	case 4:
		return &CreateToken{Token: ci.Token{ID: ci.TokenID(id), Hash: pick(g, "h1", "h2", "")}}
	case 5:
		return &RevokeToken{ID: ci.TokenID(id)}
	case 6:
		return &PutWorkflow{Hash: pick(g, "h", ""), Part: g.below(4) - 1, Parts: g.below(4), Data: g.data[:min(len(g.data), 3)]}
	default:
		return pick[Op](g, &Tick{}, &InitCluster{ID: "other"}, &CreateTenant{Tenant: ci.Tenant{ID: ci.TenantID(id), MaxQueued: g.below(4) - 1}})
	}
}

func (g *garbage) nodeOp() Op {
	id := pick(g, "a1", "a2", "n1", "n2", "", "b\x00d")
	name, role := pick(g, "p1", "p2", "default", ""), pick(g, ci.NodeAgent, ci.NodeAgent, ci.NodeCoordinator, "")
	tenant := pick[ci.TenantID](g, "default", "small", "nobody", "")
	switch g.below(8) {
	case 0:
		return &CreatePool{Pool: ci.Pool{Name: name, Tenant: tenant, Shared: g.below(2) == 0}}
	case 1:
		return &RemovePool{Pool: name}
	case 2, 3:
		return &CreateJoinToken{Token: ci.JoinToken{ID: ci.TokenID(id), Hash: "h" + id, Role: role, Uses: g.below(4), Pool: name}, TTL: time.Duration(g.below(4)) * time.Hour}
	case 4:
		return &RevokeJoinToken{ID: ci.TokenID(id)}
	case 5, 6:
		return &AdmitNode{Node: ci.Node{ID: id, Role: role, Key: pick(g, "k1", "k2", "k3", "")}, Hash: "h" + pick(g, "a1", "a2", "n1", "n2")}
	default:
		return pick[Op](g, &RemoveNode{ID: id, Role: role}, &RejoinAgent{ID: id, Expires: time.Unix(4e9, 0), Window: time.Hour}, &ConfirmCertificate{ID: id, Issued: time.Unix(1e9, 0)},
			setAuditKey(id), &SetQuota{Tenant: tenant, MaxQueued: g.below(9) - 1}, &RecordRefusal{Action: "a"}, &RaiseLevel{Level: g.below(Level + 1)},
			&LeaveAgent{ID: ci.AgentID(id), Incarnation: uint64(g.below(3))},
			&RotateKeys{What: pick(g, KeyGossip, KeyAuthority, name), Old: []byte("o"), New: []byte(name), Final: []byte("f")},
			&AdvanceKeys{Revision: uint64(g.below(6)), Phase: pick(g, KeyInstall, KeyUse, KeyRemove, KeyRest)})
	}
}

func (g *garbage) attemptOp() Op {
	run, step, a := g.target()
	fence, inc := a.Fence+uint64(g.below(8)/7), uint64(g.below(4))
	agent := pick(g, a.Agent, a.Agent, "a1")
	if ag := g.w.s.View().Agent(agent); ag != nil && g.below(4) > 0 {
		inc = ag.Incarnation
	}
	switch g.below(11) {
	case 0:
		res := pick(g, ci.Resources{}, ci.Resources{MilliCPU: 1500, Memory: 1 << 30}, ci.Resources{MilliCPU: -1}, ci.Resources{MilliCPU: 1 << 62})
		return &QueueAttempt{Run: run, Step: step, Attempt: ci.AttemptID(fmt.Sprintf("x%d", g.below(250))), Generation: g.below(3), Resources: res}
	case 1, 2:
		return &AssignAttempt{Run: run, Step: step, Attempt: a.ID, Agent: pick[ci.AgentID](g, "a1", "a1", "a2", "")}
	case 3:
		return &AcceptAttempt{Run: run, Step: step, Attempt: a.ID, Fence: fence, Agent: agent, Incarnation: inc}
	case 4:
		return &Progress{Items: []ProgressItem{{Run: run, Step: step, Attempt: a.ID, Fence: fence, Agent: agent, Incarnation: inc, State: g.anyState(), Progress: float64(g.below(5)) / 3}}}
	case 5, 6:
		return &ReportAttempt{
			Run: run, Step: step, Attempt: a.ID, Fence: fence, Agent: agent, Incarnation: inc,
			Phase: pick(g, PhaseExited, PhaseFinal, PhaseRejected, ""), Outcome: g.anyState(), Reason: g.reason(),
			Exited: g.below(2) == 0, ExitCode: g.below(3), Outputs: pick(g, nil, map[string]string{"k": "v"}),
		}
	case 7:
		return &WantAttempt{Run: run, Step: step, Attempt: a.ID, Want: ci.Want(g.below(4)), Reason: g.reason()}
	case 8:
		return pick[Op](g, &LoseAttempt{Run: run, Step: step, Attempt: a.ID, Fence: fence, Reason: g.reason()},
			&UnacceptAttempt{Run: run, Step: step, Attempt: a.ID, Fence: fence})
	case 9:
		return &SetRun{Run: run, State: pick(g, ci.RunRunning, ci.RunPassed, ci.RunFailed, ci.RunCanceled, ci.RunBlocked, "")}
	default:
		return &EndStep{Run: run, Step: step, Generation: 1 + g.below(3), State: g.stepState(), Reason: g.reason(), Result: pick(g, a.ID, a.ID, "")}
	}
}
