package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// toolsName is the directory below the report directory that is on the step's PATH.
const toolsName = ".tools"

// linkTools gives the step a `slipway` command: the init in a container, and the
// agent's own binary otherwise.
func (w *worker) linkTools() error {
	target := stepinit.ContainerPath
	var err error
	if w.executor() != ci.ExecutorDocker {
		if target, err = os.Executable(); err != nil {
			return err
		}
	}
	dir := filepath.Join(w.reportDir(), toolsName)
	if err = os.MkdirAll(dir, 0o755); err == nil {
		err = os.Chmod(dir, 0o755) // whatever the umask
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, testsplit.SupportFile), nil, 0o644)
	}
	if err == nil {
		err = newReportDir(filepath.Join(w.reportDir(), stepupload.NotesName), w.secrets).create()
	}
	if err == nil {
		err = os.Symlink(target, filepath.Join(dir, "slipway"))
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create the step's slipway command: %w", err)
	}
	return nil
}

// uploadSteps sends the dynamic steps of a successful attempt to the coordinators,
// and fails the attempt if they are refused. It comes before the outcome is
// journaled, so the steps are in the run before anything can act on that outcome.
func (w *worker) uploadSteps(ctx context.Context, o *Outcome, files *reportDir) error {
	if o.State != ci.AttemptSucceeded {
		return nil
	}
	text, refusal := files.readUpTo(stepupload.FileName, stepupload.MaxBytes)
	var added []string
	masker, unmaskable := w.secrets.current()
	switch upload := w.sup.deps.UploadSteps; {
	case errors.Is(refusal, fs.ErrNotExist) && w.entry.Assignment.Step.Upload != nil:
		refusal = errors.New("an earlier attempt uploaded steps and this one uploaded none, but steps cannot be removed; start a new run")
	case errors.Is(refusal, fs.ErrNotExist):
		return nil
	case refusal != nil:
	case upload == nil:
		refusal = errors.New("this agent cannot upload steps")
	case unmaskable != nil:
		refusal = unmaskable
	case masker.Hides(string(text)):
		refusal = errors.New("they contain a secret or a masked value; name a secret under secrets instead")
	default:
		err := w.sup.retryForever(ctx, "upload the steps of attempt "+string(w.id), func() (err error) {
			added, err = upload(ctx, w.id, w.entry.Assignment.Fence, text)
			if isRefusal(err) || ci.KindOf(err) == ci.Forbidden {
				refusal, err = err, nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if refusal == nil {
		w.log.Say("added %d steps to the run", len(added))
		return nil
	}
	for line := range strings.Lines(refusal.Error()) {
		w.log.Say("%s", strings.TrimRight(line, "\n"))
	}
	o.State, o.Reason, o.Message = ci.AttemptFailed, ci.ReasonStepUpload, "cannot add the uploaded steps: "+refusal.Error()
	return nil
}
