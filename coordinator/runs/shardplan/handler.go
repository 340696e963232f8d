package shardplan

import (
	"encoding/json"
	"io"
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// Handler returns the pattern and the handler for the node port. A refusal is an Answer with an
// Error, which the agent passes to the step. The agent repeats a request after status 503.
func (p *Planner) Handler() (string, http.Handler) {
	return "POST " + testsplit.Path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, err := p.serve(r)
		if err != nil && mayPass(err) {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		if err != nil {
			answer = testsplit.Answer{Error: err.Error()}
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer) // the agent may be gone
	})
}

// mayPass reports whether a later try of the request may succeed.
func mayPass(err error) bool {
	switch ci.KindOf(err) {
	case ci.Unavailable, ci.Canceled, ci.Exhausted, ci.Internal:
		return true
	default:
		return false
	}
}

func (p *Planner) serve(r *http.Request) (testsplit.Answer, error) {
	ref, err := p.authenticate(r)
	if err != nil {
		return testsplit.Answer{}, err
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxNamesBytes))
	if err != nil {
		return testsplit.Answer{}, ci.Errorf(ci.Unavailable, "cannot receive the list: %w", err)
	}
	var req testsplit.Request
	err = json.Unmarshal(body, &req)
	if err != nil {
		return testsplit.Answer{}, ci.Errorf(ci.Invalid, "cannot read the list: %w", err)
	}
	return p.Split(r.Context(), ref, req)
}

// authenticate returns the attempt of a request, if the calling agent holds it.
func (p *Planner) authenticate(r *http.Request) (state.AttemptRef, error) {
	agent, err := p.cfg.Agent(r)
	if err != nil {
		return state.AttemptRef{}, err
	}
	err = p.cfg.CatchUp(r.Context()) // a follower may not have the assignment yet
	if err != nil {
		return state.AttemptRef{}, ci.Errorf(ci.Unavailable, "this coordinator cannot confirm its state with the leader: %w", err)
	}
	id := ci.AttemptID(r.Header.Get(testsplit.HeaderAttempt))
	for _, ref := range p.cfg.View().AttemptsOf(agent) {
		if ref.Attempt == id {
			return ref, nil
		}
	}
	return state.AttemptRef{}, ci.Errorf(ci.Forbidden, "attempt %q does not run on agent %s", id, agent)
}
