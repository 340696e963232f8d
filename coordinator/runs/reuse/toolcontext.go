package reuse

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/runs/stepsecrets"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// ToolContext returns the conditions of an attempt's cached tests and tasks that the coordinator knows, as a
// caches.ToolContext in JSON. step is rendered, with the services that start.
func ToolContext(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) []byte {
	write, _ := toolScopes(v, r, step, at)
	conditions := secretConditions(v, r, step, at)
	if continuesSecrets(r, step) { // a result can contain them, so it stays at the step's trust level
		conditions[workspaceSecrets] = at.Trust.String()
	}
	for name, value := range settings(r, step) {
		conditions[name] = id.Hash(value)
	}
	return encode(caches.ToolContext{
		Repo: caches.RepoOf(state.LinkOf(v, r), r.Source.Repo), Host: stepenv.HostOf(v.Agent(at.Agent)),
		Conditions: conditions, Unshared: whyUnshared(r, step),
		Key: []byte(signer(v.Cluster().Seed).sum("tool results", string(write.tenant), write.owner)),
	})
}

// whyUnshared returns the reason why no other attempt can have a step's conditions, or "".
func whyUnshared(r *ci.Run, step *ci.Step) string {
	switch {
	case r.Promotion() != nil || r.Target != nil || r.JobEnvironment(step.ID) != "":
		return "the step deploys or verifies a service"
	case step.RunsIn != "":
		return "the step has runs_in, so its results depend on a deployed service"
	case len(step.IDTokens) > 0:
		return "the step has an ID token, a secret that no other step has"
	}
	return ""
}

// secretConditions identifies the version of each secret that an attempt receives.
func secretConditions(v *state.View, r *ci.Run, step *ci.Step, at *ci.Attempt) stepenv.Parts {
	parts := stepenv.Parts{}
	add := func(secret *ci.Secret, variable string) {
		if secret != nil { // otherwise the attempt does not start
			parts[stepenv.SecretPrefix+secret.ID.Name] += fmt.Sprintln(versionOf(secret), variable)
		}
	}
	for _, ref := range step.AllSecrets() {
		add(v.SecretAt(v.StepSecret(r, ref.Name, at.AssignedAt), at.AssignedAt), ref.Env)
	}
	for _, name := range step.RegistryAuth {
		add(v.SecretAt(ci.SecretID{Tenant: r.Tenant, Kind: ci.SecretRegistry, Name: name}, at.AssignedAt), "")
	}
	for _, secret := range stepsecrets.OfJob(v, r, step, at) {
		add(secret, "")
	}
	return parts
}

// settings returns the means by which a workflow runs the same task under other conditions. Other variables are
// left to the tools' own keys, because many differ in every run or step.
func settings(r *ci.Run, step *ci.Step) stepenv.Parts {
	parts := stepenv.Parts{}
	path, ok := step.Env["PATH"]
	if ok {
		parts["variable PATH"] = path
	}
	if step.User != "" {
		parts["the user"] = step.User
	}
	for _, service := range step.Services {
		parts[stepenv.ServiceSettings(service.ID)] = fmt.Sprintf("%q %q %q", service.Entrypoint, service.Command, service.Env)
	}
	written := r.Workflow.Step(step.ID)
	if written.Variant != nil && written.Actions == nil {
		for name, value := range written.Variant.Matrix {
			parts["matrix value "+name] = value
		}
	}
	if written.Actions != nil {
		for _, frame := range written.Actions.Path { // a caller of a reusable workflow can have one too
			if frame.Matrix != "" {
				parts["the matrix"] += frame.Matrix
			}
		}
	}
	status := r.Step(step.ID)
	if status == nil {
		return parts
	}
	for name, value := range status.Override.Env {
		parts["variable "+name] = value
	}
	for name, value := range status.Override.Params {
		parts["parameter "+name] = value
	}
	return parts
}
