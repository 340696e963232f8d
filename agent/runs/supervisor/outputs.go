package supervisor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// collectOutputs sets the outputs of an ended step from its outputs file and its last report. An output is exact, or
// it is withheld and fails a step that has passed, because later steps would act without it. So does a report
// that cannot be used, which may have held outputs or a failure.
func (m *monitor) collectOutputs(o *Outcome) {
	step := &m.w.entry.Assignment.Step
	fail := func(err error) {
		if o.State != ci.AttemptSucceeded {
			m.w.log.Say("%v", err)
			return
		}
		o.State, o.Reason, o.Message = ci.AttemptFailed, ci.ReasonReportedFailure, err.Error()
	}
	o.Outputs = map[string]string{}
	written, err := m.files.outputs()
	if err != nil {
		fail(err)
	}
	for _, err := range m.files.problems() {
		if step.Completion == ci.CompletionExit {
			m.w.log.Say("%v", err)
		} else {
			fail(err)
		}
	}
	all := map[string]string{}
	maps.Copy(all, written)
	if m.last != nil {
		maps.Copy(all, m.last.Outputs)
	}
	masker, lost := m.w.secrets.current()
	size := outputSize(all)
	switch {
	case len(all) == 0:
		return
	case lost != nil:
		fail(fmt.Errorf("cannot use outputs: %w", lost))
		return
	case size > logpath.MaxOutputs:
		fail(fmt.Errorf("cannot use outputs: the file and the report have %d bytes of outputs together, and the limit is %d", size, logpath.MaxOutputs))
		return
	}
	exact, hidden := withoutHidden(masker, all)
	o.Outputs = exact
	switch {
	case len(hidden) == 0:
	case step.Actions != nil: // as on GitHub, the job passes and the output reads as empty
		m.w.log.Say("warning: %s a secret or a masked value, which is not passed on", outputsContain(hidden))
	default:
		fail(fmt.Errorf("%s a secret or a masked value; give later steps the secret itself, or use env for a value that is not secret",
			outputsContain(hidden)))
	}
}

// withoutHidden returns the outputs that the log would show unchanged, and the names of the others.
func withoutHidden(masker *mask.Masker, outputs map[string]string) (exact map[string]string, hidden []string) {
	exact = map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(outputs)) {
		// The line counts as a whole, because a secret that has a = would be split into a name and a value.
		line := name + "=" + outputs[name]
		masked := masker.String(line)
		switch {
		case masked == line && !masker.Hides(outputs[name]):
			exact[name] = outputs[name]
		case strings.HasPrefix(masked, name+"="):
			hidden = append(hidden, name)
		default:
			hidden = append(hidden, mask.Replacement)
		}
	}
	return exact, hidden
}

func outputsContain(names []string) string {
	const listed = 5
	switch {
	case len(names) == 1:
		return "output " + names[0] + " contains"
	case len(names) > listed:
		return fmt.Sprintf("outputs %s and %d more contain", strings.Join(names[:listed], ", "), len(names)-listed)
	default:
		return "outputs " + strings.Join(names, ", ") + " contain"
	}
}

func outputSize(outputs map[string]string) (size int) {
	for k, v := range outputs {
		size += len(k) + len(v)
	}
	return size
}
