package scaler_test

import (
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The functions of this file need the cluster's lock.

func (c *cluster) deploy(name string, platforms ...string) {
	key := service.Key{Environment: "prod", Service: name}
	config := service.Config{Replicas: 1, Port: 80, Health: service.Health{Deadline: time.Hour}, Update: service.Update{MaxParallel: 1}}
	file := service.File{Service: name, Default: service.Settings{Config: config}}
	c.must(&state.CreateRelease{Release: service.Release{ID: name, Tenant: "a", Image: "x", Platforms: platforms, File: file}})
	c.must(&state.StartDeployment{ID: name, Key: key, Kind: service.KindDeploy, Release: name})
}

// servedBy returns the agent of a service's serving instance, or "".
func (c *cluster) servedBy(name string) ci.AgentID {
	for _, in := range c.store.View().Service(service.Key{Environment: "prod", Service: name}).Instances {
		if in.Serves() && !c.machines[in.Agent].off {
			return in.Agent
		}
	}
	return ""
}

// addPermanentHost joins a small host that runs services, but none of the tests' steps.
func (c *cluster) addPermanentHost() {
	g := c.newCloud("permanent", scale.Spec{Max: 1})
	g.image = func(a *ci.Agent) {
		a.Executors = []string{ci.ExecutorDocker}
		a.Queues = []string{"permanent"}
		a.Capacity.Memory = 4 << 30
	}
	g.join(&machine{cloud: g, name: "permanent"}, "pool")
}

func (c *cluster) startProxy(agent ci.AgentID) {
	c.after(2*time.Second, func() {
		c.try(&state.ReportHost{Agent: agent, Incarnation: 1, Report: service.Report{Host: &service.Host{Address: string(agent)}}})
	})
}

// runInstances reports each instance in the state that is wanted.
func (c *cluster) runInstances() {
	v := c.store.View()
	states := map[service.Want]service.Status{
		service.WantPrepare: {State: service.StatePrepared, Digest: "sha256:" + strings.Repeat("a", 64)},
		service.WantRun:     {State: service.StateHealthy, Routed: true},
		service.WantStop:    {State: service.StateStopped},
	}
	for _, s := range v.Services() {
		for _, in := range s.Instances {
			if !c.machines[in.Agent].off && in.Status.State != states[in.Want].State {
				report := service.Report{Partial: true, Instances: []service.InstanceReport{{ID: in.ID, Key: s.Key, Status: states[in.Want]}}}
				c.try(&state.ReportHost{Agent: in.Agent, Incarnation: 1, Report: report})
			}
		}
	}
}
