package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[AppendSteps](3) }

// FieldWorkflow is the field of the conflict that says that a run's workflow is
// no longer the one that an AppendSteps extends.
const FieldWorkflow = "workflow_hash"

// AppendSteps replaces a run's workflow by a stored one that has the same steps
// followed by those that a live attempt has uploaded.
type AppendSteps struct {
	Run     ci.RunID
	Step    string
	Attempt ci.AttemptID
	Fence   uint64
	From    string // hash of the workflow that To extends
	To      string
	// Role becomes the run's if it has none.
	Role ci.Role `json:",omitempty"`
	// Warnings are added to the run's, until that has maxUploadWarnings. A slice would make the type incomparable.
	Warnings *[]ci.Warning `json:",omitempty"`
}

const maxUploadWarnings = 50

// Name returns "step.upload".
func (*AppendSteps) Name() string { return "step.upload" }

func (o *AppendSteps) apply(x *tx) error {
	r, i, j, err := x.attempt(o.Run, o.Step, o.Attempt)
	if err != nil {
		return err
	}
	switch at := r.Steps[i].Attempts[j]; {
	case r.Debug != nil:
		return refuseInDebugRun(r, "add steps to")
	case r.ForgeRunner() != nil:
		return refuseForRunner(r, "add steps to")
	case r.WorkflowHash == o.To:
		return nil
	case at.Fence != o.Fence || !held(at) || at.Outcome != 0 || at.Want != ci.WantRun:
		return ci.Errorf(ci.Conflict, "attempt %d of step %s is no longer running", at.Number, o.Step)
	}
	grown, added, err := x.grow(r, r.Steps[i], o.From, o.To)
	if err != nil {
		return err
	}
	grown.Role = cmp.Or(r.Role, o.Role)
	if LinkOf(x.view(), r) != nil && r.Trigger.Check != "" {
		x.reportSteps(r, grown)
	}
	for _, warning := range *cmp.Or(o.Warnings, new([]ci.Warning)) {
		if len(grown.Warnings) < maxUploadWarnings && !slices.Contains(grown.Warnings, warning) {
			grown.Warnings = append(slices.Clip(grown.Warnings), warning)
		}
	}
	x.record(ci.AuditEntry{Tenant: r.Tenant, Run: r.ID, Step: o.Step, SHA: r.Source.SHA, After: strings.Join(added, " ")}, true)
	return nil
}

// grow stores a run with the workflow to, which extends its workflow from, and returns the new row and the ids
// of the steps that parent has added. It changes nothing when it returns an error.
func (x *tx) grow(r *ci.Run, parent *ci.StepRun, from, to string) (*ci.Run, []string, error) {
	row, _ := x.t.workflows.get(to)
	switch {
	case r.WorkflowHash != from || row == nil || row.Workflow == nil:
		return nil, nil, ci.FieldErrorf(ci.Conflict, FieldWorkflow, "the workflow of run %s has changed; try again", r.ID)
	case len(row.Workflow.Steps) < len(r.Steps) ||
		!slices.EqualFunc(r.Steps, row.Workflow.Steps[:len(r.Steps)], func(s *ci.StepRun, def ci.Step) bool { return s.ID == def.ID }):
		return nil, nil, ci.Errorf(ci.Invalid, "workflow %s does not begin with the steps of run %s", to, r.ID)
	}
	override, err := x.overrideOfAdded(parent, len(row.Workflow.Steps)-len(r.Steps))
	if err != nil {
		return nil, nil, err
	}
	grown := x.edit(r).run
	grown.WorkflowHash, grown.Workflow, grown.Index = to, row.Workflow, x.index
	var added []string
	for k := len(r.Steps); k < len(row.Workflow.Steps); k++ {
		def := &row.Workflow.Steps[k]
		added = append(added, def.ID)
		if len(r.Only) > 0 { // they take part as their uploader does
			grown.Only = append(slices.Clip(grown.Only), def.ID)
		}
		s := &ci.StepRun{ID: def.ID}
		open(grown, def, s, x.stamp.Wall)
		s.Override = override
		grown.Steps = append(grown.Steps, s)
	}
	more := share{waiting: waitingSteps(grown) - waitingSteps(r), bytes: x.t.weight(grown) - x.t.weight(r)}
	if err := x.checkQueueCapacity(r.Tenant, more.waiting); err != nil {
		return nil, nil, err
	}
	// putRun pairs the steps of two rows by index. No attempt has changed here, so
	// only the tenant's share needs adjusting.
	x.t.runs.put(r.ID, grown)
	x.t.addShare(r.Tenant, more)
	x.t.useWorkflow(to, 1, x.stamp.Cluster)
	x.t.useWorkflow(from, -1, x.stamp.Cluster)
	x.changes.runs[r.ID], x.changes.tenants[r.Tenant] = struct{}{}, struct{}{}
	return grown, added, nil
}
