package forgerunners

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// outageLimit is how long a runner holds its host while the forge is unavailable.
	outageLimit = 2 * time.Minute
	// credentialWait is how long one request of an agent waits for the registration.
	credentialWait = 10 * time.Second
	// registrars bounds the concurrent registrations. GitHub limits concurrent writes.
	registrars = 8
)

// RunRegistrar registers each runner once its step has been placed, until ctx ends. A runner that waits for a host
// thus has no credential that could expire. It runs on the leader only.
func (s *Service) RunRegistrar(ctx context.Context, loops *reconcile.Monitor) error {
	w := s.cfg.Store.Watch()
	defer w.Close()
	var queue *reconcile.Queue[ci.RunID]
	queue = reconcile.New(reconcile.Config[ci.RunID]{
		Name: "runner registrations", Warning: "cannot register a runner; retrying", Log: s.cfg.Log,
		Workers: registrars, MaxBackoff: 10 * time.Second,
		Changed: w.C(), Enqueue: func() { s.enqueueUnregistered(queue, w.Changed()) },
		Reconcile: func(ctx context.Context, id ci.RunID) (reconcile.Result, error) {
			return reconcile.Done, s.register(ctx, id)
		},
	})
	return queue.Run(ctx, loops)
}

func (s *Service) enqueueUnregistered(queue *reconcile.Queue[ci.RunID], c state.Changes) {
	v := s.cfg.Store.View()
	if c.All {
		for _, r := range state.ForgeRunners(v) {
			c.Runs = append(c.Runs, r.Run)
		}
	}
	for _, id := range c.Runs {
		if unregisteredAttempt(v, id) != nil {
			queue.Add(id)
		}
	}
}

// unregisteredAttempt returns the placed attempt of a runner that needs a registration, or nil.
func unregisteredAttempt(v *state.View, id ci.RunID) *ci.Attempt {
	r, run := state.ForgeRunnerOf(v, id), v.Run(id)
	if r == nil || r.Registration != 0 || hasEnded(run) || run.Cancel != nil {
		return nil
	}
	attempt := lastAttempt(run)
	if attempt == nil || attempt.State < ci.AttemptAssigned || !attempt.Live() {
		return nil
	}
	return attempt
}

func (s *Service) register(ctx context.Context, id ci.RunID) error {
	v := s.cfg.Store.View()
	attempt := unregisteredAttempt(v, id)
	if attempt == nil {
		return nil
	}
	r := state.ForgeRunnerOf(v, id)
	registration, credential, err := s.createRegistration(ctx, r.Key, registrationOf(v, r).Name)
	mayPass := reconcile.Temporary(err) && s.cfg.Now().Sub(attempt.AssignedAt) < outageLimit
	if ctx.Err() != nil || mayPass {
		return err
	}
	var op state.Op = &state.StopRunner{Run: id, Reason: ci.ReasonInfra, Note: ci.Cut(fmt.Sprint("cannot register the runner: ", err), 500)}
	if err == nil {
		sealed, err := s.cfg.Vault.Seal(ctx, v.Run(id).Tenant, r.CredentialPurpose(), []byte(credential))
		if err != nil {
			return err
		}
		op = &state.RegisterRunner{Run: id, Attempt: attempt.ID, Registration: registration.ID, Credential: sealed}
	}
	err = s.propose(ctx, op)
	if ci.KindOf(err) == ci.Conflict { // the sweep removes a registration that the run does not need
		return nil
	}
	return err
}

// createRegistration replaces a registration of the same name whose response was lost, if the forge refuses a second one.
func (s *Service) createRegistration(ctx context.Context, key ci.LabelKey, name string) (_ forge.Runner, credential string, _ error) {
	host, err := s.cfg.Forges.RunnerHost(ctx, key.Forge)
	if err != nil {
		return forge.Runner{}, "", err
	}
	registration, credential, refusal := host.RegisterRunner(ctx, key.Scope, name, key.Label)
	if !errors.Is(refusal, forge.ErrInvalid) {
		return registration, credential, refusal
	}
	registered, err := host.Runners(ctx, key.Scope)
	if err != nil {
		return forge.Runner{}, "", err
	}
	for _, other := range registered {
		if other.Name != name {
			continue
		}
		err = host.RemoveRunner(ctx, key.Scope, other.ID)
		if err != nil {
			return forge.Runner{}, "", err
		}
		return host.RegisterRunner(ctx, key.Scope, name, key.Label)
	}
	return forge.Runner{}, "", refusal
}

// Credential returns the credential of a runner's attempt, once the leader has registered it. Any coordinator may call it.
func (s *Service) Credential(ctx context.Context, run *ci.Run, attempt *ci.Attempt) ([]byte, error) {
	w := s.cfg.Store.Watch()
	defer w.Close()
	timeout := time.After(credentialWait)
	for {
		r := state.ForgeRunnerOf(s.cfg.Store.View(), run.ID)
		switch {
		case r == nil || (r.Registration != 0 && r.Attempt != attempt.ID):
			// An agent that did not accept its attempt may have the credential too.
			return nil, ci.Errorf(ci.Forbidden, "runner %s has no registration for attempt %d; a new runner replaces it", run.ID, attempt.Number)
		case r.Registration != 0:
			return s.cfg.Vault.Open(ctx, run.Tenant, r.CredentialPurpose(), *r.Credential)
		}
		select {
		case <-w.C():
			w.Changed()
		case <-timeout:
			return nil, ci.Errorf(ci.Unavailable, "the leader has not registered the runner with forge %s yet", r.Key.Forge)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
