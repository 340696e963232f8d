package coordinator

import (
	"context"
	"path/filepath"

	"github.com/slipway-ci/slipway/coordinator/internal/fleet/commanddriver"
	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scaler"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/pki"
)

// scaling connects the scaler and the API to the drivers and the scheduler.
type scaling struct{ c *coordinator }

func (s scaling) run(ctx context.Context) error {
	c := s.c
	loop := scaler.Scaler{View: c.store.View, Proposer: c.node, Scheduler: c.sched, Open: s.open, NewToken: s.newToken, Log: c.cfg.Log}
	return loop.Run(ctx)
}

func (s scaling) open(g *scale.Group) scale.Machines {
	return commanddriver.Driver{
		Dir: filepath.Join(s.c.cfg.Dir, "scalers"), Name: g.Command, Pool: g.Pool, Group: g.Name, JoinAddresses: s.c.NodePorts,
	}
}

func (s scaling) newToken() (secret, hash string) {
	token := pki.NewJoinToken(pki.RoleAgent, s.c.Pin())
	return token.String(), token.Hash()
}

// CheckDriver implements api.Scaling.
func (s scaling) CheckDriver(ctx context.Context, g *scale.Group) error {
	_, err := s.open(g).List(ctx)
	return err
}

// Forecast implements api.Scaling.
func (s scaling) Forecast(v *state.View) (scale.Forecast, bool) { return s.c.sched.Forecast(v) }
