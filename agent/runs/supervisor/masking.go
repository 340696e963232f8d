package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// masking filters all text that comes from a step before the agent stores or sends it. Its
// values are in memory only, so after a restart they are unknown until they are fetched again.
type masking struct {
	known chan struct{} // closed by set or fail

	mu     sync.Mutex
	masker *mask.Masker // nil: nothing to mask
	lost   error        // why the values will never be known; all text is withheld then
	added  addedMasks
}

func newMasking() *masking { return &masking{known: make(chan struct{})} }

func (m *masking) set(masker *mask.Masker) { m.resolve(masker, nil) }

func (m *masking) fail(cause error) {
	m.resolve(nil, fmt.Errorf("the agent restarted and cannot mask the step's secrets: %w", cause))
}

func (m *masking) resolve(masker *mask.Masker, lost error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.masker, m.lost = masker, lost
	if !m.isKnown() {
		close(m.known)
	}
}

func (m *masking) isKnown() bool {
	select {
	case <-m.known:
		return true
	default:
		return false
	}
}

// await returns once set or fail was called, or with the error of ctx.
func (m *masking) await(ctx context.Context) error {
	if m.isKnown() {
		return nil
	}
	select {
	case <-m.known:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (m *masking) current() (*mask.Masker, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	masker, err := m.added.extend(m.masker)
	return masker, cmp.Or(m.lost, err)
}

// text masks a message of the agent or of a runtime.
func (m *masking) text(s string) string {
	masker, _ := m.current()
	return masker.String(s)
}

// error masks the text of an error, and keeps its kind and reason.
func (m *masking) error(err error) error {
	if text := m.text(err.Error()); text != err.Error() {
		return &maskedError{text, err}
	}
	return err
}

type maskedError struct {
	text  string
	cause error
}

func (e *maskedError) Error() string { return e.text }
func (e *maskedError) Unwrap() error { return e.cause }

// parseMasked parses what a step wrote. A parser's error quotes a shortened piece of the
// input, in which a secret would no longer match, so the error comes from the masked input.
func parseMasked[T any](masker *mask.Masker, data []byte, parse func([]byte) (T, error)) (T, error) {
	v, err := parse(data)
	if err == nil || masker == nil {
		return v, err
	}
	if _, err = parse([]byte(masker.String(string(data)))); err == nil {
		err = errors.New("it cannot be parsed because of a secret in it")
	}
	return v, err
}

// outputs parses a step's file of outputs. They may still contain secrets; see collectOutputs.
// With the error of a malformed line, it returns the outputs before that line.
func (m *masking) outputs(data []byte) (map[string]string, error) {
	masker, lost := m.current()
	if lost != nil {
		return nil, fmt.Errorf("cannot use outputs: %w", lost)
	}
	return parseMasked(masker, data, logpath.ParseOutputs)
}

// report parses a step's report, and returns the masked bytes to store for it. The Report has a
// masked message, but its outputs may still contain secrets; see collectOutputs.
func (m *masking) report(data []byte) (logpath.Report, []byte, error) {
	masker, lost := m.current()
	if lost != nil {
		return logpath.Report{}, nil, lost
	}
	raw, err := parseMasked(masker, data, logpath.ParseReport)
	if err != nil || masker == nil {
		return raw, data, err
	}
	r := raw
	r.Message = masker.String(raw.Message)
	outputs, hidden := withoutHidden(masker, raw.Outputs)
	if r.Message != raw.Message || len(hidden) > 0 || masker.Hides(string(data)) {
		data, err = json.Marshal(map[string]any{"state": r.State, "message": r.Message, "progress": r.Progress, "outputs": outputs})
	}
	return r, data, err
}

// remask returns a report's file without the values that the step has masked since it was read.
// It returns nil if those are unknown.
func (m *masking) remask(file *FileReport) *FileReport {
	if file == nil {
		return nil
	}
	_, data, err := m.report(file.Data)
	if err != nil {
		return nil
	}
	return &FileReport{file.Name, data}
}

// maskedLog masks the agent's own lines, which may quote the step.
type maskedLog struct {
	Log
	secrets *masking
}

func (l maskedLog) Say(format string, args ...any) {
	l.Log.Say("%s", l.secrets.text(fmt.Sprintf(format, args...)))
}

func (l maskedLog) Lacks(format string, args ...any) {
	l.Log.Lacks("%s", l.secrets.text(fmt.Sprintf(format, args...)))
}
