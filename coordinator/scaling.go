package coordinator

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/aws/asgdriver"
	"github.com/slipway-ci/slipway/coordinator/fleet/commanddriver"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/fleet/scaler"
	"github.com/slipway-ci/slipway/coordinator/hosting"
	"github.com/slipway-ci/slipway/coordinator/runs/cachetransfer"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// scaling connects the scaler and the API to the drivers and the scheduler.
type scaling struct{ c *coordinator }

func (s scaling) run(ctx context.Context) error {
	c := s.c
	loop := scaler.Scaler{
		View: c.store.View, Proposer: c.node, Scheduler: c.sched, Movable: hosting.Movable, AwaitedGroups: hosting.AwaitedGroups,
		Open: s.open, NewToken: s.newToken, Log: c.cfg.Log,
		HandOver:      func(ctx context.Context, a *ci.Agent) error { return cachetransfer.HandOver(ctx, c.dispatch, a) },
		BucketProblem: c.health.Problem,
	}
	return loop.Run(ctx, s.c.loops)
}

func (s scaling) open(g *scale.Group) scale.Machines {
	if g.Kind() == scale.AutoScaling {
		return asgdriver.New(asgdriver.APIOf(s.c.aws, g))
	}
	return commanddriver.Driver{
		Dir: s.driverDir(), Name: g.Command, Pool: g.Pool, Group: g.Name, JoinAddresses: s.c.NodePorts,
	}
}

func (s scaling) driverDir() string { return filepath.Join(s.c.cfg.Dir, "scalers") }

// missingDrivers returns the paths of the programs that this coordinator would lack as the leader.
func (s scaling) missingDrivers() (paths []string) {
	for _, g := range state.ScalingOf(s.c.store.View()).Groups() {
		if g.Command != "" && commanddriver.Check(s.driverDir(), g.Command) != nil {
			paths = append(paths, filepath.Join(s.driverDir(), g.Command))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (s scaling) newToken() (secret, hash string) {
	token := pki.NewJoinToken(pki.RoleAgent, s.c.Pin())
	return token.String(), token.Hash()
}

// CheckDriver implements api.Scaling.
func (s scaling) CheckDriver(ctx context.Context, g *scale.Group) error {
	if g.Kind() == scale.AutoScaling {
		return s.checkASG(ctx, g)
	}
	_, err := s.open(g).List(ctx)
	return err
}

// CheckProgram returns an error if this coordinator lacks a driver's program. It does not run it.
func (s scaling) CheckProgram(name string) error { return commanddriver.Check(s.driverDir(), name) }

// checkASG also compares ARNs, because the state does not know the default account and region.
func (s scaling) checkASG(ctx context.Context, g *scale.Group) error {
	asg, err := asgdriver.APIOf(s.c.aws, g).Check(ctx, g.Max)
	if err != nil {
		return err
	}
	for _, other := range state.ScalingOf(s.c.store.View()).Groups() {
		if other.ASG != g.ASG || other.Key() == g.Key() {
			continue
		}
		used, err := asgdriver.APIOf(s.c.aws, other).Describe(ctx)
		if err != nil {
			return ci.Errorf(ci.KindOf(err), "cannot check whether group %s uses the same Auto Scaling group: %w", other.Key(), err)
		}
		if used.ARN() == asg.ARN() {
			return ci.Errorf(ci.Conflict, "group %s already uses the Auto Scaling group %s", other.Key(), g.ASG)
		}
	}
	return nil
}

// Forecast implements api.Scaling.
func (s scaling) Forecast(v *state.View) (scale.Forecast, bool) { return s.c.sched.Forecast(v) }
