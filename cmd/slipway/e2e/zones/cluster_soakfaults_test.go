//go:build e2e && soak

package zones

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// soakFault injects a fault and returns how to end it, or nil if the fleet must repair it.
//
// A restart would hide a leak, so the first coordinator and the first host's daemons are never killed.
type soakFault struct {
	soakcheck.Fault
	inject func(*soak) (end func())
}

func harmless(name string) soakcheck.Fault { return soakcheck.Fault{Name: name} }
func delaying(name string) soakcheck.Fault { return soakcheck.Fault{Name: name, DelaysEvents: true} }

func breaking(name string) soakcheck.Fault { return soakcheck.Fault{Name: name, BreaksRequests: true} }

var soakFaults = []soakFault{
	{delaying("kill the leader"), func(s *soak) func() { return s.crash(s.killableLeader().proc) }},
	{harmless("kill a follower"), func(s *soak) func() { return s.crash(s.killableFollower().proc) }},
	{delaying("freeze the leader"), func(s *soak) func() {
		leader, _ := s.leads(s.t)
		leader.signal(s.t, syscall.SIGSTOP)
		return func() { leader.signal(s.t, syscall.SIGCONT) }
	}},
	{delaying("partition the leader"), func(s *soak) func() {
		leader, _ := s.leads(s.t)
		return s.partition(leader.host)
	}},
	{harmless("kill an agent"), func(s *soak) func() { return s.crash(s.hosts[1].proc) }},
	{breaking("partition an agent's host"), func(s *soak) func() { return s.partition(s.hosts[1].host) }},
	{breaking("kill a proxy"), func(s *soak) func() { return s.killHelper(s.hosts[1].proxyPIDs) }},
	{harmless("kill a gateway"), func(s *soak) func() { return s.killHelper(s.hosts[1].gatewayPIDs) }},
	{breaking("kill a service's container"), (*soak).killContainer},
	{harmless("kill the S3 server"), func(s *soak) func() { return s.crash(s.store) }},
	{delaying("take the forge down"), func(s *soak) func() {
		s.project.down.Store(true)
		return func() { s.project.down.Store(false) }
	}},
	{delaying("lose webhooks"), func(s *soak) func() { return s.copyWebhooks(0) }},
	{harmless("duplicate webhooks"), func(s *soak) func() { return s.copyWebhooks(3) }},
}

// injectFaults deals the faults like cards, so that each occurs once before any is repeated.
func (s *soak) injectFaults(r *rand.Rand) {
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(r.Int64N(int64(most-least)))
	}
	for {
		for _, i := range r.Perm(len(soakFaults)) {
			s.sampleRound(len(s.record.Faults))
			if time.Since(s.begun) >= *soakDuration {
				return
			}
			// Each fault strikes at some stage of a push's way to prod.
			s.project.due = time.Now()
			s.pause(between(time.Millisecond, 12*time.Second))
			// Half of the faults outlast lost_after, so that attempts are retried and instances move.
			s.runFault(soakFaults[i], between(2*time.Second, 12*time.Second)+time.Duration(r.IntN(2))*22*time.Second)
		}
	}
}

func (s *soak) runFault(f soakFault, length time.Duration) {
	s.say("%s", f.Name)
	f.From = time.Now()
	if end := f.inject(s); end != nil {
		s.pause(length)
		end()
	}
	ended := time.Now()
	s.await("the recovery from \""+f.Name+"\"", s.unhealthy)
	f.To = time.Now()
	s.record.Faults = append(s.record.Faults, f.Fault)
	s.record.Failures = s.traffic.failed()
	s.say("  recovered %s after a fault of %s; so far %d requests, %d failed, %d of them without a cause", f.To.Sub(ended).Round(100*time.Millisecond),
		ended.Sub(f.From).Round(time.Second), s.traffic.sent.Load(), len(s.record.Failures), len(s.record.CheckRequests()))
}

func (s *soak) crash(p *proc) (restart func()) {
	p.Kill()
	return func() {
		p.start(s.t)
		p.ready(s.t, &struct{}{})
	}
}

func (s *soak) partition(h *host) (heal func()) {
	s.net.cut(s.t, h, both)
	return func() { s.net.heal(s.t) }
}

func (s *soak) copyWebhooks(n int32) (end func()) {
	s.project.copies.Store(n)
	return func() { s.project.copies.Store(1) }
}

// killableLeader moves the leadership off the first coordinator, by freezing it.
func (s *soak) killableLeader() *coordinator {
	leader, _ := s.leads(s.t)
	if spared := s.coordinators[0]; leader == spared {
		spared.signal(s.t, syscall.SIGSTOP)
		leader, _ = s.leads(s.t, s.others(spared)...)
		spared.signal(s.t, syscall.SIGCONT)
		s.voting(s.t)
	}
	return leader
}

func (s *soak) killableFollower() *coordinator {
	leader, _ := s.leads(s.t)
	return s.others(leader)[1]
}

// killHelper kills a process that the agent must start again.
func (s *soak) killHelper(find func() []int) func() {
	var old []int
	until(s.t, "the process runs", func() bool { old = find(); return len(old) > 0 })
	if err := syscall.Kill(old[0], syscall.SIGKILL); err != nil {
		s.t.Fatal(err)
	}
	until(s.t, "the agent replaces the process", func() bool { now := find(); return len(now) > 0 && !slices.Contains(now, old[0]) })
	return nil
}

// killContainer kills an instance of billing, which no rollout replaces meanwhile.
func (s *soak) killContainer() func() {
	for _, h := range s.hosts {
		list := func(filter string) []string {
			out, _ := h.docker("ps", "-q", "--filter", filter)
			return strings.Fields(out)
		}
		if ids := list("label=io.slipway.hosted.service=prod/billing"); len(ids) > 0 {
			if _, err := h.docker("kill", ids[0]); err != nil {
				s.t.Fatal(err)
			}
			until(s.t, "the agent restarts the container", func() bool { return len(list("id="+ids[0])) > 0 })
			return nil
		}
	}
	s.t.Fatal("billing has no container in prod")
	return nil
}

// unhealthy lists what has not recovered yet.
func (s *soak) unhealthy() (problems []string) {
	for _, c := range s.coordinators {
		seen := c.seen()
		if members := seen.GetMembers(); seen.GetLeader() == "" || len(members) != 3 || slices.ContainsFunc(members, func(m *pb.ClusterMember) bool { return !m.GetVoter() || !m.GetAnswers() }) {
			problems = append(problems, fmt.Sprintf("%s sees %v", c.host.name, seen))
		}
	}
	agents, err := s.client.Admin().ListAgents(s.call(), &pb.ListAgentsRequest{})
	if err != nil || slices.ContainsFunc(agents.GetAgents(), func(a *pb.Agent) bool { return a.GetState() != "ready" }) {
		problems = append(problems, fmt.Sprintf("agents: %v, %v", agents, err))
	}
	repos, err := s.repos.ListRepos(s.call(), &pb.ListReposRequest{})
	if err != nil || repos.GetRepos()[0].GetReadError() != "" {
		problems = append(problems, fmt.Sprintf("repository: %v, %v", repos, err))
	}
	for _, name := range []string{"web", "billing"} {
		res, err := s.hosting.GetService(s.call(), &pb.GetServiceRequest{Environment: "prod", Service: name})
		if err != nil || res.GetService().GetHealthy() < 2 {
			problems = append(problems, fmt.Sprintf("%s: %v, %v", name, res, err))
		}
	}
	for _, h := range s.hosts {
		if _, err := order(probeClient, h, "prod"); err != nil {
			problems = append(problems, err.Error())
		}
	}
	return problems
}

var probeClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
