package actions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Task returns what an agent needs for an attempt of a job's step.
func Task(r *ci.Run, step string, at *ci.Attempt) (*ci.ActionsTask, error) {
	i := slices.IndexFunc(r.Steps, func(s *ci.StepRun) bool { return s.ID == step })
	if i < 0 || at.Placement == nil {
		return nil, ci.Errorf(ci.Internal, "step %s of run %s is not a placed job", step, r.ID)
	}
	task := &ci.ActionsTask{Labels: at.Placement.Labels, Image: at.Placement.Image}
	err := NewEvaluator(r).descend(i, new(int), func(l level) bool {
		github, _ := l.scope.contexts["github"].(object)
		github["job"] = l.job.ID
		if l.job.Calls == 0 {
			// An older runner ignores a context that it does not know, but would refuse a new field of the task.
			own := object{"job": workflowIdentity(r, l.file), "cache_mode": r.Workflow.Steps[i].Actions.CacheMode}
			if ref, remote := parseRemote(l.file.Path); remote {
				ref.Ref = selfRef(r, l.file, ref)
				own["called_from"] = ref
			}
			contexts := encode(l.scope.with(own).contexts)
			task.Job, task.Shared, task.Body, task.Contexts = l.job.ID, l.file.Shared, l.job.Body, contexts
		} else if !l.job.Inherit {
			task.Callers = append(task.Callers, ci.ActionsCaller{Passes: l.job.Passes, Contexts: encode(l.scope.contexts)})
		}
		return true
	})
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot start step %s: %w", step, err)
	}
	return task, nil
}

// JobSecrets returns the secrets context of a job. stored has the tenant's secrets that were released
// to the attempt, and GITHUB_TOKEN, by upper-case name.
func JobSecrets(task *ci.ActionsTask, stored map[string]string) (map[string]string, error) {
	secrets := stored
	for _, caller := range task.Callers {
		contexts := decodeObject(caller.Contexts)
		if github, ok := contexts["github"].(object); ok {
			github["token"] = stored[tokenSecret]
		}
		s, passed := newScope(contexts).with(object{"secrets": texts(secrets)}), map[string]string{}
		for _, name := range slices.Sorted(maps.Keys(caller.Passes)) {
			value, err := s.text(caller.Passes[name])
			if err != nil { // its message could quote a secret
				return nil, fmt.Errorf("cannot evaluate the secret %s that the calling job passes", name)
			}
			passed[name] = value
		}
		if token, ok := stored[tokenSecret]; ok {
			passed[tokenSecret] = token
		}
		secrets = passed
	}
	return secrets, nil
}
