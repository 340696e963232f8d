package scheduler

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestPlaceInEnvironment(t *testing.T) {
	t.Parallel()
	in := func(id, environment string, change func(*Host)) *Host {
		return host(id, func(h *Host) {
			h.Agent.Capabilities, h.Agent.Queues, h.proxy = ci.Capabilities(), []string{"edge"}, true
			h.hosting = &hosting{[]*service.Environment{{Name: environment, Reserved: true}}}
			if change != nil {
				change(h)
			}
		})
	}
	for name, c := range map[string]struct {
		queue string
		hosts []*Host
		agent ci.AgentID
		why   string
	}{
		"reserved host":  {"", []*Host{host("a", nil), in("b", "prod", nil), in("c", "beta", nil)}, "c", ""},
		"no host":        {"", []*Host{host("a", nil), in("b", "prod", nil)}, "", "environment beta has no host"},
		"own queue":      {"default", []*Host{in("a", "beta", nil)}, "", "it serves queue edge"},
		"no proxy":       {"", []*Host{in("a", "beta", func(h *Host) { h.proxy = false })}, "", "proxy does not run"},
		"another's pool": {"", []*Host{in("a", "beta", func(h *Host) { h.Pool = ci.Pool{Name: "p", Tenant: "other"} })}, "", "serves tenant t"},
	} {
		need := Need{Tenant: "t", Executor: "docker", Queue: c.queue, Environment: "beta"}
		if agent, why := place(need, &Fleet{hosts: c.hosts}); agent != c.agent || !strings.Contains(why.Message, c.why) {
			t.Errorf("%s: got %q, %+v; want %q, %q", name, agent, why, c.agent, c.why)
		}
	}
}
