package debugrun

import (
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/reuse"
	"github.com/slipway-ci/slipway/coordinator/runs/workspaceplan"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// trustOf returns the level of a pushed branch, or the original's if that is lower. An admin gets no more.
func trustOf(original *ci.Run) ci.Trust {
	if original.Trust == ci.TrustUntrusted {
		return ci.TrustUntrusted
	}
	return ci.TrustMember
}

func noteLack(run *ci.Run, what string) {
	if !slices.Contains(run.Debug.Lacks, what) {
		run.Debug.Lacks = append(run.Debug.Lacks, what)
	}
}

// inheritCaches gives the step the versions and images that the original attempt started with. If it has other caches than
// the original had, it reports that instead, because a failure from a cache may not recur.
func inheritCaches(v *state.View, original, run *ci.Run, step *ci.Step, at *ci.Attempt) error {
	separate := original.Trust != run.Trust || original.Promotion() != nil
	left := workspaceplan.Inheritance(v, original, step, at, run.Trust)
	err := reuse.AddWorkspaceConditions(v, original, step, at, left)
	if err != nil {
		return err
	}
	if !separate {
		run.Debug.Inheritance = left
		return nil
	}
	if len(step.Caches) > 0 {
		noteLack(run, "the original's caches (it has those of branches)")
	}
	if left != nil && len(runimage.UsedBy(step, left.Images)) > 0 {
		noteLack(run, "the images of earlier steps")
	}
	if step.Workspace != "" {
		inheritWorkspace(original, run, left)
	}
	return nil
}

// inheritWorkspace gives a debug run that has other caches than its original the workspace, if that can hold no secret.
func inheritWorkspace(original, run *ci.Run, left *ci.Inheritance) {
	versions := slices.DeleteFunc(left.Caches, func(c ci.InheritedCache) bool { return c.Result.Path != ci.WorkspaceCachePath })
	withheld := slices.ContainsFunc(versions, func(c ci.InheritedCache) bool { return c.Result.Lost != "" || original.Promotion() != nil })
	if withheld {
		noteLack(run, "the workspace that earlier steps have left")
		versions = nil
	}
	run.Debug.Inheritance = &ci.Inheritance{Run: left.Run, Writers: left.Writers, Caches: versions, Workspace: left.Workspace}
}

// withholdOverrides removes the variables of another user's retry from s, because they may hold that user's credentials.
func withholdOverrides(run *ci.Run, s *ci.StepRun, req Request) {
	if req.Admin || s.Override.By == req.By {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(s.Override.Env)) {
		noteLack(run, "variable "+name+" of the retry")
	}
	s.Override.Env = nil
}

// withholdCredentials removes and names what the step cannot get in the debug run, so that it starts without.
// It gets no ID token, because a relying party may accept every token of the repository or tenant.
func withholdCredentials(v *state.View, original, run *ci.Run, step *ci.Step) {
	now := v.Stamp().Cluster
	lacks := func(id ci.SecretID) bool {
		secret := v.Secret(id)
		return secret == nil || !run.Trust.MayRead(secret)
	}
	available := func(refs []ci.SecretRef) (kept []ci.SecretRef) {
		for _, ref := range refs {
			id := v.StepSecret(run, ref.Name, now)
			if lacks(id) || id != v.StepSecret(original, ref.Name, now) {
				noteLack(run, "secret "+ref.Name)
				continue
			}
			kept = append(kept, ref)
		}
		return kept
	}
	step.Secrets = available(step.Secrets)
	for i := range step.Services {
		step.Services[i].Secrets = available(step.Services[i].Secrets)
	}
	def := original.Workflow.Step(step.ID)
	step.RegistryAuth = nil
	for _, name := range def.RegistryAuth {
		if lacks(ci.SecretID{Tenant: run.Tenant, Kind: ci.SecretRegistry, Name: name}) {
			noteLack(run, "registry credential "+name)
			continue
		}
		step.RegistryAuth = append(step.RegistryAuth, name)
	}
	for _, token := range def.IDTokens {
		noteLack(run, "ID token "+token.Env)
	}
	if step.Actions != nil {
		withholdFromJob(v, original, run, step)
	}
}

// withholdFromJob makes GITHUB_TOKEN read-only. It only names the secrets, because a job gets those that its trust level allows.
func withholdFromJob(v *state.View, original, run *ci.Run, step *ci.Step) {
	job := step.Actions
	noteJobSecrets(v, original, run, step)
	environment := original.JobEnvironment(step.ID)
	if environment != "" {
		noteLack(run, "the secrets of environment "+environment)
	}
	job.Permissions = maps.Clone(job.Permissions)
	if job.Permissions["id-token"] == "write" {
		noteLack(run, "ID tokens")
	}
	delete(job.Permissions, "id-token")
	for scope, level := range job.Permissions {
		if level == "write" {
			job.Permissions[scope] = "read"
			noteLack(run, "write access of GITHUB_TOKEN")
		}
	}
}

// noteJobSecrets names the secrets that a job's attempt may have had, and its debug run does not get.
// Nothing records which ones existed then, so a secret that was never set counts like a deleted one.
func noteJobSecrets(v *state.View, original, run *ci.Run, step *ci.Step) {
	at := original.Step(step.ID).Last()
	if at.Trust == ci.TrustUntrusted {
		return
	}
	names := step.Actions.Secrets
	exists := map[string]bool{}
	ofLink := v.Secrets(run.Tenant, ci.LinkSecret(state.LinkOf(v, original).Key()))
	for _, secret := range slices.Concat(ofLink, v.Secrets(run.Tenant, ci.SecretValue)) {
		name := strings.ToUpper(secret.ID.Name)
		exists[name] = true
		named := slices.Contains(names, ci.AllNames) || slices.Contains(names, name)
		had := at.Trust.MayRead(secret) || secret.SetAt.After(at.QueuedAt) // it may have been protected since
		if named && had && !run.Trust.MayRead(secret) {
			noteLack(run, "secret "+secret.ID.Name)
		}
	}
	for _, name := range names {
		switch {
		case name == ci.AllNames:
			noteLack(run, "any secret that was deleted since (the job can read all)")
		case !exists[name]:
			noteLack(run, "secret "+name+" (not set)")
		}
	}
}
