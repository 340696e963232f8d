package submit

import (
	"context"
	"errors"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// maxAppendTries bounds the rounds that an upload loses to others of the same run.
const maxAppendTries = 10

// Append adds the steps that a live attempt has uploaded to its run, and returns
// their ids. Repeating an upload changes nothing.
func (s *Submitter) Append(ctx context.Context, ref state.AttemptRef, fence uint64, text []byte, opt spec.Options) ([]string, error) {
	var warnings []ci.Warning
	for try := range maxAppendTries {
		r := s.cfg.Store.View().Run(ref.Run)
		if r == nil {
			return nil, ci.Errorf(ci.NotFound, "there is no run %s", ref.Run)
		}
		upload, err := spec.ParseUpload(r.Workflow, ref.Step, text, opt)
		w := upload.Workflow
		if err != nil || w == r.Workflow {
			return upload.Added, err
		}
		if err := granted(w, s.cfg.Store.View().Tenant(r.Tenant)); err != nil {
			return nil, err
		}
		err = checkUploadOfTry(r, w)
		if err != nil {
			return nil, err
		}
		if try == 0 {
			warnings = s.uploadWarnings(ctx, r, ref.Step, upload)
		}
		hash, err := state.HashWorkflow(w)
		if err != nil {
			return nil, err
		}
		err = s.storeWorkflow(ctx, Request{Actor: ci.System, Workflow: w})
		if err != nil {
			return nil, err
		}
		op := &state.AppendSteps{Run: r.ID, Step: ref.Step, Attempt: ref.Attempt, Fence: fence, From: r.WorkflowHash, To: hash}
		if len(warnings) > 0 {
			op.Warnings = &warnings
		}
		op.Role = roleOf(w, false) // the role of the run's creator is no longer known
		_, err = s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
		switch e, _ := errors.AsType[*ci.Error](err); {
		case e != nil && e.Kind == ci.Exhausted:
			// Waiting could deadlock: the queue may be full of steps that need this one.
			return nil, ci.Errorf(ci.Conflict, "%w", err)
		case e == nil || e.Field != state.FieldWorkflow:
			return upload.Added, err
		}
	}
	return nil, ci.Errorf(ci.Unavailable, "other steps of run %s are uploading steps; try again", ref.Run)
}

// uploadWarnings returns the warnings that an upload adds to its run. Those of its text have their
// line in the message, because a forge can annotate only the files of the repository.
func (s *Submitter) uploadWarnings(ctx context.Context, r *ci.Run, uploader string, upload spec.Extension) (warnings []ci.Warning) {
	if s.cfg.UploadWarnings != nil {
		warnings = s.cfg.UploadWarnings(ctx, r, uploader, upload.Workflow.Steps[len(r.Workflow.Steps):])
	}
	for _, warning := range upload.Warnings.RunWarnings() {
		if warning.Line > 0 {
			warning.Message = fmt.Sprintf("line %d of the upload of %s: %s", warning.Line, uploader, warning.Message)
		}
		if r.Trigger != nil {
			warning.File = r.Trigger.File
		}
		warnings = append(warnings, ci.Warning{File: warning.File, Code: warning.Code, Message: warning.Message})
	}
	return warnings
}
