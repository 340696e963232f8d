package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/slipway-ci/slipway/agent/mask"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// masking filters all text that comes from a step before the agent stores or sends it. Its
// values are in memory only, so after a restart they are unknown until they are fetched again.
type masking struct {
	known chan struct{} // closed by set or lose

	mu     sync.Mutex
	masker *mask.Masker // nil: nothing to mask
	lost   error        // why the values will never be known; all text is withheld then
}

func newMasking() *masking { return &masking{known: make(chan struct{})} }

func (m *masking) set(masker *mask.Masker) { m.settle(masker, nil) }

func (m *masking) lose(why error) {
	m.settle(nil, fmt.Errorf("the agent restarted and cannot mask the step's secrets: %w", why))
}

func (m *masking) settle(masker *mask.Masker, lost error) {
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

// await returns once set or lose was called, or with the error of ctx.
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
	return m.masker, m.lost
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

// outputs parses and masks a step's file of outputs.
func (m *masking) outputs(data []byte) (map[string]string, error) {
	masker, lost := m.current()
	if lost != nil {
		return nil, fmt.Errorf("cannot use outputs: %w", lost)
	}
	outputs, err := parseMasked(masker, data, logpath.ParseOutputs)
	if err != nil {
		return nil, err
	}
	return maskOutputs(masker, outputs)
}

func maskOutputs(masker *mask.Masker, outputs map[string]string) (map[string]string, error) {
	outputs = maps.Clone(outputs)
	for name, value := range outputs {
		if masked := masker.String(name); masked != name {
			return nil, fmt.Errorf("cannot use output %q: its name contains a secret", masked)
		}
		outputs[name] = masker.String(value)
	}
	return outputs, nil
}

// report parses and masks a step's report. It also returns the bytes to store for it.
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
	if r.Outputs, err = maskOutputs(masker, raw.Outputs); err != nil {
		return logpath.Report{}, nil, err
	}
	if r.Message != raw.Message || !maps.Equal(r.Outputs, raw.Outputs) || masker.String(string(data)) != string(data) {
		data, err = json.Marshal(map[string]any{"state": r.State, "message": r.Message, "progress": r.Progress, "outputs": r.Outputs})
	}
	return r, data, err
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
