package supervisor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Stage is the state of an attempt's state machine, as stored in the journal. See worker for the transitions.
type Stage string

// The stages, in order.
const (
	StageTaken    Stage = "taken"    // resources may exist, but the step's command has not run
	StageStarted  Stage = "started"  // the step may be about to start, running, or exited
	StageStopping Stage = "stopping" // the verdict is decided; the step may still be running
	StageEnded    Stage = "ended"    // the outcome is decided, the step has stopped, and its log is on disk
	StageShipped  Stage = "shipped"  // the upload has finished or was abandoned
)

// Entry is the journaled state of an attempt: everything that a restarted agent needs to adopt it. Its field
// names are the stored format.
type Entry struct {
	Assignment wire.Assignment
	Stage      Stage
	BootID     string
	Token      string // of the step API
	S3         S3Grant
	Workspace  Workspace
	Caches     []CacheLease
	Handle     runtime.Handle // identifies the container or process; zero until Runtime.Prepare returns
	StartedAt  time.Time      // wall clock, for display
	StartedFor time.Duration  // Deps.Boottime at the start; the timeout counts from it
	EndedFor   time.Duration  // Deps.Boottime at StageEnded; the upload deadline counts from it
	Verdict    *Outcome       // the outcome that was decided before the step was stopped
	Outcome    *Outcome
	Report     *FileReport // the step's final report from its report directory
	Manifest   ci.LogManifest
	Artifacts  []ci.Artifact
	Usage      ci.Usage
	Told       bool // the exited report, with the outputs, was sent
	// RepoLoginOmitted: the repository URL was assigned with a password, which is not journaled.
	RepoLoginOmitted bool `json:",omitempty"`

	// Carried is set for a workspace that is not fresh.
	Carried *workspacefiles.Workspace `json:",omitempty"`

	ToolCaches  []ci.ToolCacheUse    `json:",omitempty"`
	Preparation []ci.PreparationPart `json:",omitempty"`
	// These are set from StageShipped, after which the caches are not saved again.
	CacheResults  []ci.CacheResult `json:",omitempty"`
	UnsavedCaches []string         `json:",omitempty"` // retired
	Images        []ci.ImageResult `json:",omitempty"`
}

// Outcome is how an attempt ended.
type Outcome struct {
	State      ci.AttemptState // terminal
	Reason     ci.Reason
	Message    string
	Exited     bool // the step exited, with ExitCode
	ExitCode   int
	Outputs    map[string]string
	FinishedAt time.Time
	// Dropped means that the coordinator refused the accept, so nothing is reported or uploaded.
	Dropped bool
}

// Journal stores one file per attempt, from before any resource is created for the attempt until its final
// report is acknowledged. Each transition appends an Entry as a line of JSON. The last complete line is the
// current state; a line torn by a crash is ignored.
type Journal struct {
	dir string
	log *slog.Logger
	// freeSpace frees a little space on a full disk. It may be nil.
	freeSpace func() bool

	indexMu sync.Mutex
	index   wire.Index // the highest index stored
}

// OpenJournal opens the journal in dir, and creates the directory if necessary.
func OpenJournal(dir string, log *slog.Logger) (*Journal, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot open the agent's journal: %w", err)
	}
	return &Journal{dir: dir, log: log}, nil
}

const (
	entryExt  = ".json"
	brokenExt = ".broken" // marks corrupt files, which are kept for inspection
	// brokenRetention is how long corrupt files are kept.
	brokenRetention = 30 * 24 * time.Hour
)

func (j *Journal) name(id ci.AttemptID) string { return filepath.Join(j.dir, string(id)+entryExt) }

// Load returns the current entry of every attempt. It renames and skips a corrupt file, so that one bad entry
// does not prevent the adoption of the other steps.
func (j *Journal) Load() ([]Entry, error) {
	files, err := os.ReadDir(j.dir)
	if err != nil {
		return nil, fmt.Errorf("cannot read the agent's journal: %w", err)
	}
	var all []Entry
	for _, f := range files {
		name := filepath.Join(j.dir, f.Name())
		if info, err := f.Info(); err == nil && strings.HasSuffix(name, brokenExt) && time.Since(info.ModTime()) > brokenRetention {
			_ = os.Remove(name) // retried at the next start
		}
		if !strings.HasSuffix(f.Name(), entryExt) || f.Name() == indexFile {
			continue
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, fmt.Errorf("cannot read the agent's journal: %w", err)
		}
		if len(bytes.Trim(data, "\x00\n")) == 0 { // a crash or power loss preceded the first line
			if err := os.Remove(name); err != nil {
				return nil, fmt.Errorf("cannot remove an empty entry of the journal: %w", err)
			}
			continue
		}
		e, err := lastEntry(data, ci.AttemptID(strings.TrimSuffix(f.Name(), entryExt)))
		if errors.Is(err, errOtherAttempt) {
			if err := os.Remove(name); err != nil {
				return nil, fmt.Errorf("cannot remove an old entry of the journal: %w", err)
			}
			continue
		}
		if err != nil {
			j.log.Error("a journal entry is corrupt; moving it aside", "file", name, "error", err)
			if err := os.Rename(name, name+brokenExt); err != nil {
				return nil, fmt.Errorf("cannot move a corrupt journal entry aside: %w", err)
			}
			continue
		}
		all = append(all, e)
	}
	return all, nil
}

// errOtherAttempt means that a reused file only has lines of an earlier attempt.
var errOtherAttempt = errors.New("it belongs to another attempt")

// lastEntry returns the attempt's newest complete line. Skipping a torn line is safe, because transitions can
// be repeated. Older versions reused files, so data may also have lines of another attempt.
func lastEntry(data []byte, id ci.AttemptID) (Entry, error) {
	missing := errors.New("it has no complete line")
	for _, line := range slices.Backward(bytes.Split(data, []byte("\n"))) {
		var e Entry
		if len(line) == 0 || json.Unmarshal(line, &e) != nil {
			continue
		}
		switch e.Assignment.Attempt {
		case id:
			return e, nil
		case "":
			missing = errors.New("one of its lines has no attempt ID")
		default:
			missing = errOtherAttempt
		}
	}
	return Entry{}, missing
}

// Put appends an entry. On success the entry survives a crash of the process. Put does not fsync, because the
// entry need not survive a power loss: when an agent registers with a new boot ID, the coordinator first
// takes back its attempts.
//
// On a full disk, Put frees reserved space and retries. Otherwise the agent could not even stop the step that
// is filling the disk.
func (j *Journal) Put(e *Entry) error {
	data, err := json.Marshal(e)
	add := func() error { return j.appendLine(e.Assignment.Attempt, data) }
	if err == nil {
		err = add()
	}
	if errors.Is(err, syscall.ENOSPC) && j.freeSpace != nil && j.freeSpace() {
		err = add()
	}
	if err != nil {
		return fmt.Errorf("cannot write the journal: %w", err)
	}
	return nil
}

// openForWriting recreates a deleted journal directory, without which the agent would reject every step.
func (j *Journal) openForWriting(path string, flags int) (*os.File, error) {
	flags |= os.O_WRONLY | os.O_CREATE
	f, err := os.OpenFile(path, flags, 0o600)
	if !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	_ = os.Mkdir(j.dir, 0o700) // the second try reports a failure
	return os.OpenFile(path, flags, 0o600)
}

// appendLine appends data between two newlines, which separate it from the remains of a failed write.
func (j *Journal) appendLine(id ci.AttemptID, data []byte) error {
	f, err := j.openForWriting(j.name(id), os.O_APPEND)
	if err != nil {
		return err
	}
	line := slices.Concat([]byte("\n"), data, []byte("\n"))
	info, err := f.Stat()
	if err == nil && info.Size() == 0 {
		err = preallocate(f, len(line))
	}
	if err == nil {
		_, err = f.Write(line)
	}
	return errors.Join(err, f.Close())
}

// preallocate reserves disk space for all lines that follow a first line of n bytes, so that the attempt can
// finish even if the disk fills up. The size covers four more stages and the early release of the workspace,
// each of which repeats the first line, plus a margin.
func preallocate(f *os.File, n int) error {
	err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, 8*int64(n)+maxGrowth)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENODEV) || errors.Is(err, unix.ESPIPE) {
		return nil // the file system does not support preallocation
	}
	if err != nil {
		err = errors.Join(err, os.Remove(f.Name())) // leave no empty file for the next try
	}
	return err
}

// maxGrowth is the space reserved for outputs and a report, across all lines of an attempt.
const maxGrowth = 320 << 10

// Remove deletes an attempt's file. It succeeds if there is none.
func (j *Journal) Remove(id ci.AttemptID) error {
	err := os.Remove(j.name(id))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("cannot remove attempt %s from the journal: %w", id, err)
	}
	return nil
}

const indexFile = "index.json"

// LoadIndex returns the highest index stored. It ignores a corrupt one, because the index only protects
// against stale assignments from a lagging coordinator.
func (j *Journal) LoadIndex() (wire.Index, error) {
	data, err := os.ReadFile(filepath.Join(j.dir, indexFile))
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(data) == 0 { // empty after a crash during its creation
		return wire.Index{}, nil
	}
	if err != nil {
		return wire.Index{}, fmt.Errorf("cannot read the index of the agent's last assignment set: %w", err)
	}
	var at wire.Index
	if err := json.Unmarshal(data, &at); err != nil {
		j.log.Error("the index of the last assignment set is corrupt; ignoring it", "error", err)
		return wire.Index{}, nil
	}
	j.index = at
	return at, nil
}

// PutIndex stores an index unless a higher one is stored. A worker calls it before it takes an attempt, so
// that an older set of assignments cannot stop the attempt after a restart. The file is overwritten in place
// with one fixed-length write, because replacing it by rename makes the kernel flush it.
func (j *Journal) PutIndex(at wire.Index) error {
	j.indexMu.Lock()
	defer j.indexMu.Unlock()
	if !j.index.Before(at) {
		return nil
	}
	data, err := json.Marshal(at)
	if err == nil {
		var f *os.File
		if f, err = j.openForWriting(filepath.Join(j.dir, indexFile), 0); err == nil {
			_, err = fmt.Fprintf(f, "%-*s\n", indexSize, data)
			err = errors.Join(err, f.Close())
		}
	}
	if err != nil {
		return fmt.Errorf("cannot write the journal: %w", err)
	}
	j.index = at
	return nil
}

// indexSize exceeds the length of any Index in JSON.
const indexSize = 80
