package supervisor

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The files of a step's after, in its report directory.
const (
	afterScript = "after.sh"
	afterRecord = ".after"
)

// addAfter has the init run the step's after script.
func (w *worker) addAfter(step *ci.Step, spec *runtime.Spec) error {
	spec.Env = slices.DeleteFunc(spec.Env, func(variable string) bool { return strings.HasPrefix(variable, stepinit.AfterEnv+"=") })
	if step.After == nil {
		return nil
	}
	signal, err := runtime.Signal(cmp.Or(step.CancelSignal, defaultSignal))
	if err != nil {
		return err
	}
	script := filepath.Join(w.reportDir(), afterScript)
	err = os.WriteFile(script, []byte(step.After.Run), 0o644)
	err = errors.Join(err, os.Chmod(script, 0o644)) // whatever the umask
	if err != nil {
		return fmt.Errorf("cannot write the step's after script: %w", err)
	}
	config, err := json.Marshal(stepinit.After{
		Argv: append(slices.Clip(step.After.Shell), script), Record: filepath.Join(w.reportDir(), afterRecord),
		Signal: int(signal), Grace: step.StopGrace() / 2,
	})
	spec.Env = append(spec.Env, stepinit.AfterEnv+"="+string(config))
	return err
}

// afterStarted reports whether the command has ended, so that a final report must not stop the step.
func (m *monitor) afterStarted() bool {
	if m.w.entry.Assignment.Step.After == nil {
		return false
	}
	_, err := os.Lstat(filepath.Join(m.files.path, afterRecord))
	return err == nil
}

// checkAfter lets a step with after pass only if the init confirms it. Otherwise a report of the command could
// hide a failure of after, or a report of after a failure of the command.
func (m *monitor) checkAfter(o *Outcome) {
	if m.w.entry.Assignment.Step.After == nil || o.State != ci.AttemptSucceeded {
		return
	}
	record, _ := m.files.read(afterRecord) // an unreadable record confirms nothing
	if string(record) == stepinit.AfterPassed {
		return
	}
	o.State = ci.AttemptFailed
	o.Reason = ci.ReasonExitCode
	o.Message = "after did not run"
	if o.ExitCode != 0 {
		o.Message = "the command or its after failed, which a report of success does not override"
	}
}
