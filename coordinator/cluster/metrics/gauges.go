package metrics

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	depth   = metric.NewGauge("slipway_queue_depth", "Unfinished steps whose dependencies are met, by their state.", "queue", "tenant", "state")
	oldest  = metric.NewGauge("slipway_queue_oldest_seconds", "How long the oldest queued step waits for an agent.", "queue")
	waiting = metric.NewGauge("slipway_queue_waiting", "Steps that wait for an agent, by the reason that `slipway step why` gives. Only the leader reports it.", "queue", "reason")
	free    = metric.NewGauge("slipway_agent_free_slots", "Unused slots on the agents that take steps.", "pool")
	agents  = metric.NewGauge("slipway_agents", "Agents, by their state.", "pool", "state")
	warned  = metric.NewGauge("slipway_agents_degraded", "Agents that stay in use although they have a warning.", "pool")
	slots   = metric.NewGauge("slipway_agent_slots", "Concurrent steps on agents: slots in use, usable and in total.", "pool", "of")
	cores   = metric.NewGauge("slipway_agent_cpu_cores", "Reserved and total CPU cores.", "pool", "of")
	memory  = metric.NewGauge("slipway_agent_memory_bytes", "Reserved and total memory.", "pool", "of")
	scaled  = metric.NewGauge("slipway_scaler_hosts", "Hosts of the groups that scale, by their state.", "pool", "group", "state")
	ceiling = metric.NewGauge("slipway_scaler_max_hosts", "The maximum of a group that scales.", "pool", "group")
	failing = metric.NewGauge("slipway_scaler_failing", "1 while a group's driver fails, and from a host's failure until a new host works.", "pool", "group")
	leads   = metric.NewGauge("slipway_raft_leader", "1 on the member that leads.")
	led     = metric.NewGauge("slipway_raft_has_leader", "1 where this member knows of a leader.")
	voters  = metric.NewGauge("slipway_raft_voters", "Members that vote.")
	missing = metric.NewGauge("slipway_raft_unreachable_members", "Members that do not answer this one.")
	dropped = metric.NewGauge("slipway_raft_dropped_members", "Former members that were silent for too long, and can rejoin until they are removed.")
	silent  = metric.NewGauge("slipway_raft_leader_silence_seconds", "Time since this member's last contact with the leader.")
	astray  = metric.NewGauge("slipway_state_astray_members", "Members whose state was found to differ from that of the majority: each is a fault to report.")
	index   = metric.NewGauge("slipway_state_index", "Index of the last log entry that this member has applied.")
	runs    = metric.NewGauge("slipway_state_runs", "Runs in the state, finished ones too.")
	broken  = metric.NewGauge("slipway_state_quarantined_entries", "Entries of the log that could not be applied: each is a fault to report.")
)

func (m *Metrics) read(report metric.Report) {
	v := m.cfg.Source.View()
	m.queues(v, report)
	if m.cfg.Backlog != nil {
		m.cfg.Backlog(func(queue string, code ci.WaitCode, steps int) { report(waiting, float64(steps), queue, string(code)) })
	}
	fleet(v, report)
	scaleGroups(v, report)
	t := totals{}
	m.forges(v, t)
	hosting(v, t)
	backups(v, t)
	pipelines(v, t)
	notifications(v, t)
	certificateGauges(v, m.host().Certificates, t)
	m.degraded(v, t)
	t.report(report)
	m.readMember(report)
	m.reportClocks(v, report)
	r := m.cfg.Raft()
	reportLatency(r.Latency, report)
	report(leads, one(r.Leads))
	report(led, one(r.HasLeader))
	report(voters, float64(r.Voters))
	report(missing, float64(r.Unreachable))
	report(dropped, float64(r.Dropped))
	report(silent, r.Silence.Seconds())
	report(astray, float64(r.Astray))
	report(index, float64(v.Index()))
	report(runs, float64(v.Runs()))
	n, _ := v.Quarantined()
	report(broken, float64(n))
}

func one(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

type place struct{ queue, tenant, state string }

func (m *Metrics) queues(v *state.View, report metric.Report) {
	count, since, now := map[place]int{}, map[string]time.Duration{}, m.cfg.Now()
	v.ActiveRuns(func(r *ci.Run) bool {
		for i, s := range r.Steps {
			if s.State.Terminal() || s.State == ci.StepPending {
				continue
			}
			queue := r.Workflow.Steps[i].Queue
			count[place{queue, string(r.Tenant), string(s.State)}]++
			if a := s.Last(); s.State == ci.StepQueued && a != nil {
				since[queue] = max(since[queue], time.Duration(now-a.QueuedSince))
			}
		}
		return true
	})
	for p, n := range count {
		report(depth, float64(n), p.queue, p.tenant, p.state)
	}
	for queue, d := range since {
		report(oldest, d.Seconds(), queue)
	}
}

// pool is the sum of its agents.
type pool struct {
	used, all           ci.Resources
	usedSlots, allSlots int
	freeSlots           int
}

func fleet(v *state.View, report metric.Report) {
	pools, states := map[string]*pool{}, map[[2]string]int{}
	for _, a := range v.Agents() {
		name := a.Pool
		if name == "" {
			name = ci.DefaultPool
		}
		states[[2]string{name, string(a.Status())}]++
		if a.Away() {
			continue
		}
		p := pools[name]
		if p == nil {
			p = &pool{}
			pools[name] = p
		}
		load := v.Load(a.ID)
		p.used, p.all = p.used.Add(load.Resources), p.all.Add(a.Capacity)
		p.usedSlots, p.allSlots = p.usedSlots+load.Slots, p.allSlots+a.Slots
		if a.Status() == ci.AgentReady && !a.Stopping {
			p.freeSlots += max(a.Slots-load.Slots, 0)
		}
	}
	for k, n := range states {
		report(agents, float64(n), k[0], k[1])
	}
	for name, p := range pools {
		for of, r := range map[string]ci.Resources{"used": p.used, "total": p.all} {
			report(cores, float64(r.MilliCPU)/1000, name, of)
			report(memory, float64(r.Memory), name, of)
		}
		report(slots, float64(p.usedSlots), name, "used")
		report(slots, float64(p.allSlots), name, "total")
		report(slots, float64(p.usedSlots+p.freeSlots), name, "usable")
		report(free, float64(p.freeSlots), name)
	}
}

func (m *Metrics) degraded(v *state.View, t totals) {
	if m.cfg.HostWarnings == nil {
		return
	}
	for id := range m.cfg.HostWarnings(v) {
		t.add(warned, 1, cmp.Or(v.Agent(id).Pool, ci.DefaultPool))
	}
}

func scaleGroups(v *state.View, report metric.Report) {
	scaling := state.ScalingOf(v)
	for _, g := range scaling.Groups() {
		hosts := map[scale.State]int{scale.Starting: 0, scale.Ready: 0, scale.Draining: 0, scale.Stopping: 0}
		for _, h := range scaling.Hosts(g.Key()) {
			hosts[h.State]++
		}
		for phase, n := range hosts {
			report(scaled, float64(n), g.Pool, g.Name, string(phase))
		}
		report(ceiling, float64(g.Max), g.Pool, g.Name)
		report(failing, one(scaling.Problem(g) != ""), g.Pool, g.Name)
	}
}
