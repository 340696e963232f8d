// Package runtags makes all steps of a run agree on the digest of each image tag.
//
// The first step that needs a tag claims it in the run, resolves it with its own host's network and logins, and
// stores the digest. Other steps wait for that. Both changes are in the replicated state, so any coordinator can answer.
package runtags

import (
	"context"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

const (
	// callWait is less than the time that an agent waits for an answer. It then calls again.
	callWait = 10 * time.Second
	// raiseWait bounds a proposal that must first raise the cluster's level.
	raiseWait = 2 * time.Second
	// expiryInterval is how often a waiting step checks whether the claim has expired.
	expiryInterval = time.Second
)

// Service keeps the tags of runs.
type Service struct {
	Store interface {
		View() *state.View
		Watch() *state.Watcher
	}
	Proposer state.Proposer
	Now      func() ci.ClusterTime
}

// Record implements runimage.Tags for the steps of a run that have one trust level.
type Record struct {
	Service
	Run   ci.RunID
	Trust ci.Trust
}

// Mount serves agents on the node port.
func (s Service) Mount(mux *http.ServeMux, agentOf func(*http.Request) (ci.AgentID, error)) {
	orders.ClaimTag.Mount(mux, agentOf, s.forAttempt(func(r Record, ctx context.Context, tag ci.RunTag) (ci.RunTag, error) {
		return r.Claim(ctx, tag.Name)
	}))
	orders.SettleTag.Mount(mux, agentOf, s.forAttempt(Record.Settle))
}

type handler = func(context.Context, ci.AgentID, orders.TagRequest) (orders.TagResponse, error)

// forAttempt lets only the agent that holds an attempt use the record of its run.
func (s Service) forAttempt(serve func(Record, context.Context, ci.RunTag) (ci.RunTag, error)) handler {
	return func(ctx context.Context, agent ci.AgentID, request orders.TagRequest) (orders.TagResponse, error) {
		v := s.Store.View()
		for _, ref := range v.AttemptsOf(agent) {
			if ref.Attempt != request.Attempt {
				continue
			}
			ctx, cancel := context.WithTimeout(ctx, callWait)
			defer cancel()
			trust := v.Run(ref.Run).Step(ref.Step).Attempt(ref.Attempt).Trust
			tag, err := serve(Record{s, ref.Run, trust}, ctx, request.Tag)
			if err != nil && ci.KindOf(err) == ci.Invalid {
				return orders.TagResponse{Invalid: err.Error()}, nil
			}
			return orders.TagResponse{Tag: tag}, err
		}
		return orders.TagResponse{}, ci.Errorf(ci.Conflict, "this agent does not hold attempt %s", request.Attempt)
	}
}

// Claim implements runimage.Tags.
func (r Record) Claim(ctx context.Context, name string) (ci.RunTag, error) {
	changes := r.Store.Watch()
	defer changes.Close()
	expiry := time.NewTicker(expiryInterval)
	defer expiry.Stop()
	claim := id.New()
	for {
		tag, found := r.find(name)
		if !found || state.TagIsFree(tag, r.Now()) {
			recorded, err := r.propose(ctx, &state.ClaimRunTag{Run: r.Run, Tag: name, Trust: r.Trust, Claim: claim})
			if !recorded {
				return ci.RunTag{Name: name}, err
			}
			tag, _ = r.find(name)
		}
		if tag.Digest != "" || tag.Claim == claim {
			return tag, nil
		}
		select {
		case <-changes.C():
			changes.Changed()
		case <-expiry.C:
		case <-ctx.Done():
			return ci.RunTag{}, ci.Errorf(ci.Unavailable, "another step is still resolving %s", name)
		}
	}
}

// Settle implements runimage.Tags.
func (r Record) Settle(ctx context.Context, tag ci.RunTag) (ci.RunTag, error) {
	tag.Trust = r.Trust
	recorded, err := r.propose(ctx, &state.SettleRunTag{Run: r.Run, Tag: tag})
	if !recorded || tag.Digest == "" {
		return tag, err
	}
	chosen, _ := r.find(tag.Name)
	if chosen.Digest == "" {
		return ci.RunTag{}, ci.Errorf(ci.Unavailable, "run %s does not have the digest yet; try again", r.Run)
	}
	return chosen, nil
}

func (r Record) find(name string) (tag ci.RunTag, found bool) {
	run := r.Store.View().Run(r.Run)
	if run == nil {
		return ci.RunTag{}, false
	}
	i := run.TagIndex(name, r.Trust)
	if i < 0 {
		return ci.RunTag{}, false
	}
	return run.Tags[i], true
}

// propose reports false without an error while a coordinator of 0.8.0 is a member. Each step then resolves its own tags.
func (r Record) propose(ctx context.Context, op state.Op) (recorded bool, err error) {
	if r.Store.View().Level() < state.RunTagsLevel {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, raiseWait)
		defer cancel()
	}
	_, err = r.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	if err != nil && r.Store.View().Level() < state.RunTagsLevel {
		return false, nil
	}
	return err == nil, err
}
