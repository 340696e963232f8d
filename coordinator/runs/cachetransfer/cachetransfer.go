// Package cachetransfer arranges the transfers of cache versions and images between hosts. It keeps no state: every
// answer derives from the run, so any coordinator can give it. The files go through the bucket.
package cachetransfer

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/coordinator/runs/workspaceplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	// These exceed the times after which an agent answers that it is still uploading.
	exportWait   = 15 * time.Second
	handOverWait = time.Second
)

// Service answers agents.
type Service struct {
	View     func() *state.View
	Proposer state.Proposer
	Orders   orders.Sender
	AgentOf  func(*http.Request) (ci.AgentID, error)
	Seed     func(*state.View, *ci.Run, ci.Trust) []byte
	Root     string
}

// Mount adds the service to the node port.
func (s Service) Mount(mux *http.ServeMux) {
	orders.LocateCache.Mount(mux, s.AgentOf, s.locate)
	orders.ProposeCacheStart.Mount(mux, s.AgentOf, s.start)
	orders.CacheNeeds.Mount(mux, s.AgentOf, s.needs)
}

func (s Service) access(v *state.View, r *ci.Run, trust ci.Trust) caches.Access {
	return caches.Access{Tenant: r.Tenant, Run: r.ID, Trust: trust, Seed: s.Seed(v, r, trust), Root: s.Root}
}

func heldAttempt(v *state.View, agent ci.AgentID, attempt ci.AttemptID) (state.AttemptRef, error) {
	for _, ref := range v.AttemptsOf(agent) {
		if ref.Attempt == attempt {
			return ref, nil
		}
	}
	return state.AttemptRef{}, ci.Errorf(ci.Conflict, "this agent does not hold attempt %s", attempt)
}

// start returns the version that the parallel steps of an attempt's run start from.
func (s Service) start(ctx context.Context, agent ci.AgentID, proposal caches.Proposal) (ci.InheritedCache, error) {
	v := s.View()
	ref, err := heldAttempt(v, agent, proposal.Attempt)
	if err != nil {
		return ci.InheritedCache{}, err
	}
	proposed := caches.WithinLimits([]ci.CacheResult{proposal.Start})[0]
	chosen := caches.StartOf(v.Run(ref.Run), proposed)
	if chosen != nil {
		return *chosen, nil
	}
	op := &state.ChooseCacheStart{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Start: proposed}
	_, err = s.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	if err != nil {
		return ci.InheritedCache{}, err
	}
	r := s.View().Run(ref.Run)
	if r == nil || caches.StartOf(r, proposed) == nil {
		return ci.InheritedCache{}, ci.Errorf(ci.Unavailable, "run %s does not have the version yet; try again", ref.Run)
	}
	return *caches.StartOf(r, proposed), nil
}

// locate has another host upload a version or an image that one of the agent's attempts starts from.
func (s Service) locate(ctx context.Context, agent ci.AgentID, wanted caches.Wanted) (caches.Location, error) {
	v := s.View()
	ref, err := heldAttempt(v, agent, wanted.Attempt)
	if err != nil {
		return caches.Location{}, err
	}
	r := v.Run(ref.Run)
	attempt := r.Step(ref.Step).Attempt(wanted.Attempt)
	inheritance := workspaceplan.Inheritance(v, r, r.Workflow.Step(ref.Step), attempt, attempt.Trust)
	if inheritance == nil {
		return caches.Location{}, ci.Errorf(ci.Conflict, "attempt %s inherits nothing", wanted.Attempt)
	}
	if wanted.Image != "" {
		var holders []ci.AgentID
		for _, image := range inheritance.Images {
			if image.Result.ID == wanted.Image && !slices.Contains(holders, image.Agent) {
				holders = append(holders, image.Agent)
			}
		}
		if holders == nil {
			return caches.Location{Lost: "that step is being retried"}, nil
		}
		return s.export(ctx, v, holders, caches.Transfer{Access: caches.Access{Tenant: r.Tenant, Run: inheritance.Run}, Image: wanted.Image})
	}
	transfer := caches.Transfer{Access: s.access(v, r, attempt.Trust), Name: wanted.Name, Version: wanted.Version, Have: wanted.Have}
	plan, err := inheritance.WorkspacePlan()
	if err != nil {
		return caches.Location{}, err
	}
	if plan.Earlier != nil && plan.Earlier.Files.Result.Version == wanted.Version {
		transfer.Run = plan.Earlier.Run
		return s.export(ctx, v, plan.Earlier.Files.Agents, transfer)
	}
	_, foreign := plan.Foreign[wanted.Version] // its name depends on the reader's trust level
	for _, c := range slices.Concat(inheritance.Caches, caches.Starts(r)) {
		if (c.Result.Name == wanted.Name || foreign) && c.Result.Version == wanted.Version {
			transfer.Run = inheritance.Run
			return s.export(ctx, v, c.Agents, transfer)
		}
	}
	return caches.Location{Lost: "that step is being retried"}, nil
}

// export asks the agents in turn. It returns an error if one that may have the version cannot upload it now.
func (s Service) export(ctx context.Context, v *state.View, agents []ci.AgentID, transfer caches.Transfer) (caches.Location, error) {
	lost := caches.Location{Lost: "its host has left the fleet"}
	var failure error
	for _, id := range agents {
		holder := v.Agent(id)
		if holder == nil || holder.State == ci.AgentGone {
			continue
		}
		location, err := orders.ExportCache.Send(ctx, s.Orders, id, transfer, exportWait)
		switch {
		case err != nil:
			failure = err
		case location.Lost != "":
			lost = location
		default:
			return location, nil
		}
	}
	return lost, failure
}

// needs answers only for runs in which the agent has had an attempt, and with the access that it had then.
func (s Service) needs(_ context.Context, agent ci.AgentID, producers []caches.Producer) (caches.Needs, error) {
	v := s.View()
	asking := v.Agent(agent)
	answer := caches.Needs{Draining: asking != nil && asking.Drain != nil}
	for _, p := range producers {
		answer.Verdicts = append(answer.Verdicts, s.verdict(v, agent, p))
	}
	return answer, nil
}

func (s Service) verdict(v *state.View, agent ci.AgentID, p caches.Producer) caches.Verdict {
	r := v.Run(p.Run)
	attempt := attemptOn(r, agent)
	if attempt == nil {
		return caches.Verdict{Need: caches.Unknown}
	}
	if p.Later {
		need, reader := workspaceplan.NeedOf(v, r, p.Step)
		if reader == nil {
			return caches.Verdict{Need: need}
		}
		return caches.Verdict{Need: need, Access: new(s.access(v, r, *reader))}
	}
	need, awaited := inherit.NeedOf(r, p.Step)
	if !awaited {
		return caches.Verdict{Need: need}
	}
	return caches.Verdict{Need: need, Access: new(s.access(v, r, attempt.Trust))}
}

// attemptOn returns an agent's latest attempt in a run, which may be nil.
func attemptOn(r *ci.Run, agent ci.AgentID) (latest *ci.Attempt) {
	if r == nil {
		return nil
	}
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			if a.Agent == agent && (latest == nil || a.Fence > latest.Fence) {
				latest = a
			}
		}
	}
	return latest
}

// HandOver has an agent upload the versions that steps still need. It returns an error until the agent can be
// stopped without a loss, or is out of reach anyway. The agent may be nil.
func HandOver(ctx context.Context, via orders.Sender, agent *ci.Agent) error {
	if agent == nil || agent.Away() {
		return nil
	}
	_, err := orders.HandOverCaches.Send(ctx, via, agent.ID, orders.None{}, handOverWait)
	return err
}
