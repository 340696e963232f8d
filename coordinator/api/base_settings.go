package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"
)

// save proposes a setting, unless it is already in effect. changed is for the response's field of that name.
func (a *API) save(ctx context.Context, op state.Op) (changed *bool, err error) {
	if state.InEffect(a.cfg.Store.View(), a.cfg.Caller(ctx).Actor, op) {
		return new(false), nil
	}
	return new(true), a.propose(ctx, "", op)
}

// confirmUnchanged keeps a replaced leader from reporting that a setting is in effect. Such a call commits
// nothing, so it would not notice the change of leader.
func (a *API) confirmUnchanged(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, req)
		if err != nil {
			return nil, err
		}
		c := a.cfg.Cluster
		changed, isSetting := rpc.Changed(res.Any())
		if !isSetting || changed {
			return res, nil
		}
		lag := c.CatchUp(ctx)
		deposed := !c.Leads()
		if lag != nil || deposed {
			return nil, errNotLeader
		}
		return res, nil
	}
}
