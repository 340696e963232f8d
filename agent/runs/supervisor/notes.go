package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepupload"
)

// notesWait bounds how long an outcome waits for the upload of its notes, which the run's last comment should have.
const notesWait = 30 * time.Second

// stageNotes copies the notes of `slipway step annotate` into the workspace of a step that has exited, from
// which they are uploaded as reports. The report directory may be deleted before that upload.
func (w *worker) stageNotes(ctx context.Context, files *reportDir) {
	if w.entry.Assignment.Step.Debug != nil {
		return
	}
	notes, err := w.readNotes(files)
	if len(notes) > 0 && w.sup.deps.TakeOver != nil && w.executor() != ci.ExecutorProcess {
		err = errors.Join(err, w.sup.deps.TakeOver(ctx, w.entry.Workspace.Dir))
	}
	if len(notes) > 0 {
		err = errors.Join(err, writeNotes(w.entry.Workspace.Dir, notes))
	}
	if err != nil {
		w.log.Say("warning: cannot keep the step's notes: %v", err)
	}
}

// readNotes returns the masked notes by the names of their reports.
func (w *worker) readNotes(files *reportDir) (map[string]string, error) {
	notes := map[string]string{}
	for number := 1; number <= stepupload.MaxNotes; number++ {
		// It reads more than it keeps, so that a secret at the cut is still recognized.
		data, err := files.readUpTo(fmt.Sprintf("%s/%d", stepupload.NotesName, number), stepupload.MaxBytes)
		if errors.Is(err, fs.ErrNotExist) {
			break
		}
		_, unmaskable := w.secrets.current()
		if err != nil || unmaskable != nil {
			return notes, errors.Join(err, unmaskable)
		}
		style, text, _ := strings.Cut(string(data), "\n")
		if stepupload.IsStyle(style) { // otherwise its writer was killed
			notes[fmt.Sprintf("%02d-%s.md", number, style)] = truncateText(w.secrets.text(text), stepupload.MaxNoteBytes)
		}
	}
	return notes, nil
}

func writeNotes(workspace string, notes map[string]string) error {
	root, err := os.OpenRoot(workspace)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	err = root.RemoveAll(ci.NotesDir) // the step could have left links or pipes there
	if err == nil {
		err = root.Mkdir(ci.NotesDir, 0o755)
	}
	if err != nil {
		return err
	}
	for name, text := range notes {
		err = errors.Join(err, root.WriteFile(filepath.Join(ci.NotesDir, name), []byte(text), 0o644))
	}
	return err
}

func hasNotes(e *Entry) bool {
	if e.Workspace.Dir == "" || e.Assignment.Step.Debug != nil {
		return false
	}
	_, err := os.Lstat(filepath.Join(e.Workspace.Dir, ci.NotesDir))
	return err == nil
}

// withNotes adds the staged notes to the artifacts to upload, and keeps the step's own patterns from matching them.
func withNotes(specs []ci.ArtifactSpec, e *Entry) []ci.ArtifactSpec {
	if !hasNotes(e) {
		return specs
	}
	for i := range specs {
		specs[i].Paths = append(slices.Clip(specs[i].Paths), "!"+ci.NotesDir)
	}
	return append(specs, ci.ArtifactSpec{Name: ci.ReportMarkdown.ArtifactName(), Paths: []string{ci.NotesDir}})
}
