//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

type agentJSON struct {
	ID, Name, State, Refuses string
	Pool, Version            string
	Running                  int
	Drain                    *struct{ By, Reason string }
}

func (f *fleet) agent() agentJSON {
	f.t.Helper()
	var list struct{ Agents []agentJSON }
	f.must("agent", "ls", "-o", "json").decode(f.t, &list)
	if len(list.Agents) != 1 {
		f.t.Fatalf("agents %+v", list.Agents)
	}
	return list.Agents[0]
}

// TestE2EAgentDrain: a drained agent ends what it has and gets nothing new, says
// who wants it so and why, and works again once it is resumed.
func TestE2EAgentDrain(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	name := f.agent().Name
	running := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: slow, run: "until test -e ` + f.path("data/agent/go") + `; do sleep 0.1; done" }] }`)
	f.eventually("the step runs", func() bool { return f.show(running.ID).step(t, "slow").State == "running" })
	f.must("agent", "drain", name, "-m", "new kernel")
	waiting := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: late, run: "true" }] }`)
	f.eventually("the step says why it waits", func() bool {
		w := f.show(waiting.ID).step(t, "late").WaitReason
		return w != nil && w.Code == "all_matching_agents_draining" && strings.Contains(w.Detail, "new kernel")
	})
	if a := f.agent(); a.State != "draining" || a.Running != 1 || a.Drain == nil || a.Drain.Reason != "new kernel" || a.Drain.By == "" {
		t.Errorf("agent %+v", a)
	}
	if out := f.must("agent", "show", name).stdout; !strings.Contains(out, "drained   by "+f.agent().Drain.By) || !strings.Contains(out, "new kernel") {
		t.Errorf("agent show:\n%s", out)
	}
	drained := f.begin("agent", "drain", name, "-m", "new kernel", "--wait")
	f.touch("go")
	if res := drained.end(); res.code != 0 || !strings.Contains(res.stdout, "nothing runs there") {
		t.Errorf("drain --wait: %s", res)
	}
	f.wait(running.ID).ends(t, 0, "slow=passed")
	f.must("agent", "resume", name)
	f.wait(waiting.ID).ends(t, 0, "late=passed")
	if a := f.agent(); a.State != "ready" || a.Drain != nil {
		t.Errorf("agent %+v", a)
	}
	var actions []string
	for _, e := range f.audit() {
		actions = append(actions, e.Action)
	}
	if all := strings.Join(actions, " "); strings.Count(all, "agent.drain") != 2 || strings.Count(all, "agent.resume") != 1 {
		t.Errorf("audit: %s", all)
	}
	f.nothingLeft()
}

// TestE2EAgentDeadline: at the deadline of a drain what runs is canceled, and by
// the default rules tried again, here by the same agent once it is resumed. The
// agent of a dev fleet does not stop alone.
func TestE2EAgentDeadline(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	name := f.agent().Name
	r := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: slow, run: "test ! -e ` + f.path("data/agent/go") + ` || exit 0; sleep 1000" }] }`)
	f.eventually("the step runs", func() bool { return f.show(r.ID).step(t, "slow").State == "running" })
	if res := f.do("agent", "stop", name, "--force"); res.code == 0 || !strings.Contains(res.stderr, "press Ctrl-C there") {
		t.Errorf("stop: %s", res)
	}
	if a := f.agent(); a.State != "ready" {
		t.Errorf("after a stop that was refused: %+v", a)
	}
	f.touch("go")
	if res := f.do("agent", "drain", name, "--deadline", "1s", "--wait"); res.code != 0 {
		t.Errorf("drain: %s", res)
	}
	f.must("agent", "resume", name)
	r = f.wait(r.ID)
	r.ends(t, 0, "slow=passed")
	if at := r.step(t, "slow").Attempts; len(at) != 2 || at[0].Reason != "agent_shutdown" || at[0].State != "canceled" {
		t.Errorf("attempts %+v", at)
	}
	f.nothingLeft()
}
