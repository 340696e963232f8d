// Package servicemetrics reads the metrics that hosts keep of their services, and acts on them:
// it exports them to Prometheus, autoscales services and judges canaries. Only decisions reach the state.
package servicemetrics

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	answerTimeout = 5 * time.Second
	maxCalls      = 64 // concurrent, of one query
)

// Reply is one host's answer, or why there is none.
type Reply struct {
	Agent  ci.AgentID
	Answer telemetry.Answer
	// Missing names the host and the cause. It does not change while the cause lasts.
	Missing string
}

// Ask sends a query to each host concurrently.
func Ask(ctx context.Context, via orders.Sender, v *state.View, hosts []ci.AgentID, query func(ci.AgentID) telemetry.Query) []Reply {
	replies := make([]Reply, len(hosts))
	var g errgroup.Group
	g.SetLimit(maxCalls)
	for i, id := range hosts {
		q := query(id)
		g.Go(func() error {
			replies[i] = ask(ctx, via, v, id, q)
			return nil
		})
	}
	_ = g.Wait() // the replies have the errors
	return replies
}

func ask(ctx context.Context, via orders.Sender, v *state.View, id ci.AgentID, q telemetry.Query) Reply {
	agent := v.Agent(id)
	if agent == nil {
		return Reply{Agent: id, Missing: "the metrics of an agent that has left the cluster are missing"}
	}
	missing := func(cause string) Reply {
		return Reply{Agent: id, Missing: fmt.Sprintf("the metrics of agent %s are missing: %s", agent.Name, cause)}
	}
	if agent.Away() {
		return missing("it is unreachable")
	}
	answer, err := orders.Metrics.Send(ctx, via, id, q, answerTimeout)
	switch {
	case ci.KindOf(err) == ci.Unavailable:
		return missing("it is unreachable")
	case err != nil:
		return missing(ci.Cut(err.Error(), service.MaxExitReason))
	}
	return Reply{Agent: id, Answer: answer}
}

// HostsOf returns the hosts that may have metrics of a service. Any host of the environment
// may have refused its requests, or have run an instance earlier.
func HostsOf(v *state.View, s *service.Service) (hosts []ci.AgentID) {
	env := v.Environment(s.Key.Environment)
	for _, h := range v.Hosts() {
		runs := slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Agent == h.Agent })
		if agent := v.Agent(h.Agent); runs || agent != nil && agent.State != ci.AgentGone && env.HasPool(agent.Pool) {
			hosts = append(hosts, h.Agent)
		}
	}
	return hosts
}
