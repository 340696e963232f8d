package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/delivery/preview"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// These types replace, in a plan, the dependencies that act outside the state. A viewer must not be able to use the
// coordinator's credentials, and the same apply may first create the role or the Auto Scaling group that a change names.

// offlineAccounts assumes no role.
type offlineAccounts struct{ AWSAccounts }

// CheckAccount accepts every account.
func (offlineAccounts) CheckAccount(context.Context, string, service.AWSAccount) error { return nil }

// offlineScaling runs no driver.
type offlineScaling struct{ Scaling }

// CheckDriver only checks that a driver's program exists.
func (s offlineScaling) CheckDriver(_ context.Context, g *scale.Group) error {
	if g.Kind() != scale.Program {
		return nil
	}
	return s.CheckProgram(g.Command)
}

// Forecast returns none, because the scheduler does not know the copy.
func (offlineScaling) Forecast(*state.View) (scale.Forecast, bool) { return scale.Forecast{}, false }

// draftingVault validates a secret, and stores it in a copy of the state without its value.
type draftingVault struct {
	discardingVault
	live  Vault
	trial *preview.Copy
}

// Set always adds a version, so that a caller cannot test a guess of the current value.
func (v draftingVault) Set(ctx context.Context, by ci.Actor, in ci.SecretInput) (ci.SecretID, error) {
	if in.Git != nil || in.Registry != nil {
		return ci.SecretID{}, ci.Errorf(ci.Invalid, "a plan cannot include credentials")
	}
	op, err := v.live.Draft(ctx, in)
	if err != nil {
		return ci.SecretID{}, err
	}
	op.Value.Key = "plan"
	_, err = v.trial.Propose(ctx, state.Command{Actor: by, Op: &state.PutDataKeys{Keys: []ci.DataKey{{ID: op.Value.Key}}}})
	if err != nil {
		return ci.SecretID{}, err
	}
	_, err = v.trial.Propose(ctx, state.Command{Actor: by, Op: op})
	return op.ID, err
}
