package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/fleet/program"
)

// stage is how far a new program has come:
//
//	new ──it starts──> trial ──a coordinator takes it──> (no record)
//	                     └──it ends before that──> back: the old program runs again, and says why
type stage string

const (
	stageNew   stage = "new"
	stageTrial stage = "trial"
	stageBack  stage = "back"
)

// wentBack is what coordinators hear of a trial that has failed.
const wentBack = "reverted to the previous binary, because the new one does not run on this host"

// record is upgrade.json in the agent's folder.
type record struct {
	Upgrade string `json:"upgrade"`
	Program string `json:"program"` // hex sha256 of the new one
	Path    string `json:"path"`
	Stage   stage  `json:"stage"`
	Why     string `json:"why,omitempty"`
}

func recordPath(dir string) string { return filepath.Join(dir, "upgrade.json") }

func oldOf(path string) string { return path + ".old" }

func load(dir string) (r record, err error) {
	raw, err := os.ReadFile(recordPath(dir))
	if err == nil {
		err = json.Unmarshal(raw, &r)
	}
	return r, err
}

// save replaces the record whole or not at all, on a full disk and at a loss of power too.
func (r record) save(dir string) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return fmt.Errorf("cannot save the upgrade's progress: %w", err)
	}
	if err := atomicfile.Write(recordPath(dir), raw, 0o600); err != nil {
		return fmt.Errorf("cannot save the upgrade's progress: %w", err)
	}
	return nil
}

// keepOld keeps the program at path beside itself.
func keepOld(path string) error {
	err := os.Remove(oldOf(path))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = os.Link(path, oldOf(path))
	}
	if err != nil {
		return fmt.Errorf("cannot save the old binary: %w", err)
	}
	return nil
}

// Trial is the first run of a new program.
type Trial struct {
	dir string
	r   record
}

// Begin returns the trial that this process is, or nil. Where an earlier process of the
// same program has ended before a coordinator took it, or this one cannot write down that
// it is tried, Begin goes back to the old one and returns only when that fails. An error
// is no reason not to run: an agent that runs can be asked for another upgrade.
func Begin(dir string) (*Trial, error) {
	r, err := load(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the upgrade's progress: %w", err)
	}
	sum, err := program.Sum()
	if err != nil || sum != r.Program || r.Stage == stageBack {
		return nil, err
	}
	t := &Trial{dir, r}
	if r.Stage == stageTrial {
		return nil, t.Back(errors.New("it exited before registering with a coordinator"))
	}
	t.r.Stage = stageTrial
	if err := t.r.save(dir); err != nil {
		return nil, t.Back(err)
	}
	return t, nil
}

// Passed ends the trial: the new program stays.
func (t *Trial) Passed() error {
	if err := os.Remove(recordPath(t.dir)); err != nil {
		return fmt.Errorf("cannot record that the upgrade is complete: %w", err)
	}
	return nil
}

// Pause lets the next start be the trial: this one was stopped before its end.
func (t *Trial) Pause() error {
	t.r.Stage = stageNew
	return t.r.save(t.dir)
}

// Back puts the old program in its place again and goes on as it. It returns only
// when that fails.
func (t *Trial) Back(why error) error {
	t.r.Stage, t.r.Why = stageBack, wentBack+": "+why.Error()
	noted := t.r.save(t.dir) // a full disk has no room for this, but for the old program
	err := os.Rename(oldOf(t.r.Path), t.r.Path)
	if err == nil || errors.Is(err, fs.ErrNotExist) { // a second agent of this host may have put it back before
		err = Exec(t.r.Path)
	}
	return fmt.Errorf("the new binary does not run here, and the old one cannot be restored: %w: %w", errors.Join(err, noted), why)
}

// Exec goes on as the program at path, in this process and with its arguments. It
// returns only when that fails.
func Exec(path string) error {
	if err := syscall.Exec(path, os.Args, os.Environ()); err != nil {
		return fmt.Errorf("cannot restart as %s: %w", path, err)
	}
	return nil
}

// Again goes on as the program that has taken the place of this one.
func Again() error {
	path, err := os.Executable()
	if err != nil {
		return fmt.Errorf("cannot find the agent's binary: %w", err)
	}
	return Exec(path)
}
