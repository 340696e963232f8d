package dispatch

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// attach gives a rendered step with runs_in the network, variables and secrets of its target.
// The step's own variables and secrets take precedence, except over SLIPWAY_*.
func attach(v *state.View, r *ci.Run, at *ci.Attempt, def *ci.Step) error {
	t := at.Target
	if t == nil {
		return nil
	}
	if at.State < ci.AttemptAccepted {
		// A policy, the tier or the pools may have changed since the attempt was queued.
		if err := v.AuthorizeTarget(r, t); err != nil {
			return ci.Errorf(ci.Forbidden, "runs_in: %s", err.Error())
		}
		if agent := v.Agent(at.Agent); !v.Environment(t.Environment).HasPool(agent.Pool) {
			return ci.Errorf(ci.Unsupported, "agent %s is no longer a host of environment %s", agent.Name, t.Environment)
		}
	}
	def.Attachment = &ci.Attachment{Target: *t, NeedsEgress: state.EgressOf(v, state.TargetKey(t)) != nil}
	if route := v.Route(state.TargetKey(t)); route != nil {
		for _, p := range route.Peers {
			def.Attachment.Peers = append(def.Attachment.Peers, p.Name)
		}
	}
	own := map[string]bool{}
	for name := range def.Env {
		own[name] = true
	}
	for _, ref := range def.Secrets {
		own[ref.Env] = true
	}
	for _, token := range def.IDTokens {
		own[token.Env] = true
	}
	env := map[string]string{"SLIPWAY_SERVICE": t.Service, "SLIPWAY_ENVIRONMENT": t.Environment, "SLIPWAY_SANDBOX": t.Sandbox}
	if d := v.TargetDeployment(r, at); d != nil {
		instance := state.DataOf(v).ForStep(d)
		env = instance.Env
		delete(env, "SLIPWAY_TENANT") // the agent sets it
		def.Secrets = slices.Clip(def.Secrets)
		for _, name := range slices.Sorted(maps.Keys(instance.Config.Secrets)) {
			if !own[name] {
				def.Secrets = append(def.Secrets, ci.SecretRef{Name: ci.DeploymentSecret(instance.Config.Secrets[name]), Env: name})
			}
		}
		for _, name := range slices.Sorted(maps.Keys(d.Config.Composed)) {
			if !own[name] {
				def.Secrets = append(def.Secrets, ci.SecretRef{Name: service.ComposedSecret(name), Env: name})
			}
		}
	}
	maps.DeleteFunc(env, func(name, _ string) bool { return own[name] && !strings.HasPrefix(name, "SLIPWAY_") })
	maps.Copy(def.Env, env) // rendering allocated the map
	return nil
}
