package submit

import "github.com/slipway-ci/slipway/shared/ci"

// granted refuses a workflow that needs a grant its tenant does not hold.
func granted(w *ci.Workflow, t *ci.Tenant) error {
	for i := range w.Steps {
		if s := &w.Steps[i]; s.Docker == ci.DockerRaw && !t.Granted(ci.GrantDockerRaw) {
			return ci.FieldErrorf(ci.Forbidden, "workflow_yaml",
				"cannot submit a run of %s: step %s (line %d) has docker: raw, which gives it the whole host, and tenant %s does not hold the grant %s; %s",
				w.Name, s.ID, s.Line, t.ID, ci.GrantDockerRaw, ci.PrivateEngineHint)
		}
	}
	return nil
}
