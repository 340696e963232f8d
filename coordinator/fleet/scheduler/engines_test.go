package scheduler

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
)

func TestPlaceByPrivateEngine(t *testing.T) {
	t.Parallel()
	with := host("with", func(h *Host) { h.Agent.Capabilities = ci.Capabilities() })
	without := func(problem string) *Host {
		return host("without", func(h *Host) {
			h.Agent.Capabilities = declaring(ci.CapBuild)
			h.Agent.Tags, h.Slots = map[string]string{ci.TagPrivateEngines: problem}, 100
		})
	}
	unprivileged := without("needs-root")
	unprivileged.Agent.Capabilities = append(unprivileged.Agent.Capabilities, ci.CapActionsOnHost)
	const job = ci.CapActionsOnHost
	private := []ci.Capability{ci.CapPrivateEngine}
	for name, c := range map[string]struct {
		need  Need
		hosts []*Host
		agent ci.AgentID
		why   string
	}{
		"a build prefers a private engine": {Need{Build: true}, []*Host{without("off"), with}, "with", ""},
		"a build with host access":         {Need{Build: true}, []*Host{without("off")}, "without", ""},
		"a restricted build":               {Need{Build: true, Restricted: true}, []*Host{without("needs-root")}, "", "agent without needs root"},
		"a fork's build":                   {Need{Build: true, Untrusted: true}, []*Host{without("off")}, "", "turned off"},
		"a fork's private step":            {Need{Requires: private, Untrusted: true}, []*Host{without("off"), with}, "with", ""},
		"failing engines":                  {Need{Requires: private}, []*Host{without(ci.PrivateEnginesFailing + "no docker-init")}, "", "keep failing: no docker-init"},
		"a restricted docker: host":        {Need{Docker: true, Host: true, Restricted: true}, []*Host{with}, "", "docker: private"},

		"a job prefers a private engine": {Need{Fallback: job}, []*Host{unprivileged, with}, "with", ""},
		"a job with host access":         {Need{Fallback: job}, []*Host{unprivileged}, "without", ""},
		"a restricted job":               {Need{Fallback: job, Restricted: true}, []*Host{unprivileged}, "", "tenant t has no access"},
		"a fork's job":                   {Need{Fallback: job, Untrusted: true}, []*Host{unprivileged}, "", "forks never use"},
	} {
		c.need.Tenant, c.need.Executor, c.need.Queue = "t", "docker", "default"
		with.Slots = 4
		if agent, why := place(c.need, &Fleet{hosts: c.hosts}); agent != c.agent || !strings.Contains(why.Message, c.why) {
			t.Errorf("%s: got %q, %+v; want %q, %q", name, agent, why, c.agent, c.why)
		}
	}
}

func TestWithheldCapabilityIsExplained(t *testing.T) {
	t.Parallel()
	rootless := &withheld.Reason{Cause: "uses a rootless Docker engine", Remedy: "use another"}
	agent := func(registry, builds *withheld.Reason) *Host {
		return host("a", func(h *Host) {
			h.Agent.Tags = map[string]string{}
			h.Agent.Capabilities = declaring()
			withheld.Registry.Declare(h.Agent, registry)
			withheld.Builds.Declare(h.Agent, builds)
		})
	}
	for name, c := range map[string]struct {
		requires        ci.Capability
		host            *Host
		message, remedy string
	}{
		"an image on a rootless engine": {ci.CapRegistry, agent(rootless, nil), "needs the cluster's registry, and agent a uses a rootless", "use another"},
		"a build on a rootless engine":  {ci.CapBuild, agent(rootless, nil), "builds and Actions jobs, and agent a uses a rootless", "use another"},
		"a job on a rootless engine":    {ci.CapActions, agent(rootless, nil), "agent a uses a rootless", "use another"},
		"a cause with a semicolon":      {ci.CapNoCache, agent(nil, &withheld.Reason{Cause: "says: a; b", Remedy: "c"}), "agent a says: a; b", "c"},
		"a reason for something else":   {"of_a_later_release", agent(rootless, nil), "upgrade the agents", ""},
	} {
		need := Need{Tenant: "t", Executor: "docker", Queue: "default", Requires: []ci.Capability{c.requires}}
		_, why := place(need, &Fleet{hosts: []*Host{c.host}})
		isOld := c.remedy == ""
		asksForUpgrade := why.Code == ci.WaitUpgrade || strings.Contains(why.Message+why.Detail, "upgrade")
		if !strings.Contains(why.Message, c.message) || !strings.Contains(why.Detail, c.remedy) || asksForUpgrade != isOld {
			t.Errorf("%s: got %+v", name, why)
		}
	}
}

func TestStepsFollowTheirEngine(t *testing.T) {
	t.Parallel()
	uses := func(tenant ci.TenantID, trust ci.Trust, run ci.RunID, step ci.Step) []cacheUse {
		r := &ci.Run{ID: run, Tenant: tenant, Trust: trust, Workflow: &ci.Workflow{Name: string(run)}}
		return cachesOf(r, &step, &ci.Attempt{Trust: trust})
	}
	private, build := ci.Step{Docker: ci.DockerPrivate}, ci.Step{Build: &ci.Build{}}
	index := cacheIndex{}
	index.add(uses("t", ci.TrustMember, "r1", private), "a")
	index.add(uses("t", ci.TrustUntrusted, "fork", private), "a")
	for name, c := range map[string]struct {
		uses []cacheUse
		want bool
	}{
		"a build of another workflow": {uses("t", ci.TrustMember, "r2", build), true},
		"the same run of a fork":      {uses("t", ci.TrustUntrusted, "fork", private), true},
		"another run of a fork":       {uses("t", ci.TrustUntrusted, "r2", private), false},
		"another trust level":         {uses("t", ci.TrustProtected, "r2", private), false},
		"another tenant":              {uses("u", ci.TrustMember, "r2", private), false},
		"a step without Docker":       {uses("t", ci.TrustMember, "r2", ci.Step{}), false},
	} {
		if got := index.scores(c.uses)["a"] > 0; got != c.want {
			t.Errorf("%s: prefers the agent: %v, want %v", name, got, c.want)
		}
	}
}
