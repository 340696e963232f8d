package supervisor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepmask"
)

// addedMasks are the values of `slipway step mask`. A value stays masked if the step deletes the file.
type addedMasks struct {
	dir    string // the report directory; empty if there is none
	seen   fileStamp
	values []string
	err    error // why the values are unknown
	// inherited has the values that the files of a continued workspace may contain.
	inherited []string

	// extended is base with all those values.
	base, extended *mask.Masker
}

// createMasksFile creates the file that `slipway step mask` appends to, writable by any user of the step's image.
func createMasksFile(reportDir string) error {
	root, err := os.OpenRoot(reportDir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	f, err := root.OpenFile(stepmask.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot create the file for the step's masks: %w", err)
	}
	return errors.Join(f.Chmod(0o666), f.Close())
}

// extend returns base with all values that the step has added by now.
func (a *addedMasks) extend(base *mask.Masker) (*mask.Masker, error) {
	grown := a.read()
	if len(a.values)+len(a.inherited) == 0 {
		return base, a.err
	}
	if grown || base != a.base || a.extended == nil {
		a.base, a.extended = base, base.With(slices.Concat(a.inherited, a.values)...)
	}
	return a.extended, a.err
}

// read reports whether the file has new values.
func (a *addedMasks) read() (grown bool) {
	if a.dir == "" || a.err != nil {
		return false
	}
	info, err := os.Lstat(filepath.Join(a.dir, stepmask.File))
	if err != nil || info.Size() == 0 || a.seen == (fileStamp{info.ModTime(), info.Size()}) {
		return false
	}
	a.seen = fileStamp{info.ModTime(), info.Size()}
	data, err := (&reportDir{path: a.dir}).readUpTo(stepmask.File, stepmask.MaxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var values []string
	if err == nil {
		values, err = stepmask.Parse(data)
	}
	if err == nil && !slices.Equal(values[:min(len(values), len(a.values))], a.values[:min(len(values), len(a.values))]) {
		err = errors.New("its earlier values were replaced")
	}
	if err != nil {
		a.err = fmt.Errorf("cannot read $SLIPWAY_REPORT_DIR/%s: %w", stepmask.File, err)
		return false
	}
	if len(values) <= len(a.values) {
		return false
	}
	a.values = values
	return true
}

// hasAdded reports whether the step has used `slipway step mask`.
func (m *masking) hasAdded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := m.added.extend(m.masker)
	return err != nil || len(m.added.values) > 0
}

// addedValues returns the values of `slipway step mask`.
func (m *masking) addedValues() ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := m.added.extend(m.masker)
	return m.added.values, err
}

// inherit sets the values that have come with the workspace, or the reason why they are unknown.
func (m *masking) inherit(values []string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.added.inherited = values
	m.added.extended = nil
	m.added.err = cmp.Or(m.added.err, err)
}

// hasValues reports whether a step masks anything of its users: a secret, or an added or inherited value.
func (m *masking) hasValues(step *ci.Step) bool {
	m.mu.Lock()
	inherited := len(m.added.inherited) > 0
	m.mu.Unlock()
	return inherited || hasSecrets(step) || m.hasAdded()
}

// growingSink masks a step's output with the values that are known when each batch arrives.
type growingSink struct {
	to      runtime.Sink
	secrets *masking
	cursor  runtime.Cursor // of the log
	masked  *maskSink      // nil while there is nothing to mask
	// lost says why no more output may be stored.
	lost error
}

func newGrowingSink(to runtime.Sink, secrets *masking, cursor runtime.Cursor) *growingSink {
	return &growingSink{to: to, secrets: secrets, cursor: cursor}
}

// start returns the runtime's cursor to read from.
func (s *growingSink) start() runtime.Cursor {
	at, _, _ := strings.Cut(string(s.cursor), stateMark)
	return runtime.Cursor(at)
}

// refresh takes over the current values.
func (s *growingSink) refresh() error {
	var masker *mask.Masker
	masker, s.lost = s.secrets.current()
	switch {
	case s.lost != nil || masker == nil:
	case s.masked == nil:
		s.masked = newMaskSink(s.to, masker, s.cursor)
	case s.masked.masker != masker:
		s.masked.masker = masker
		for _, stream := range s.masked.streams {
			stream.Extend(masker)
		}
	}
	return s.lost
}

// Write implements runtime.Sink.
func (s *growingSink) Write(batch ...runtime.Record) error {
	if err := s.refresh(); err != nil {
		return err
	}
	if s.masked == nil {
		return s.to.Write(batch...)
	}
	return s.masked.Write(batch...)
}

func (s *growingSink) flush() error {
	if s.masked == nil {
		return nil
	}
	return s.masked.flush()
}
