// Package workspacefiles turns a checkout into the workspace that earlier steps have left, and takes the difference
// out again when the step has ended. Package cache stores and moves that difference. DESIGN.md has the contract.
package workspacefiles

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The contents of a working copy, which are a stored format.
const (
	// filesDir has what differs from the checkout. It is missing while those files are in the workspace.
	filesDir = "files"
	// removedDir has a symbolic link to each source that has been deleted.
	removedDir = "removed"
	// repositoryDir has the changed files of the checkout's .git, below the attempt that has written each.
	repositoryDir = "repository"
	// stateDir has a file for each of the last attempts. There are several after a merge.
	stateDir = "state"
	// UnawareName is a file that a step leaves, and all after it, if it has started without an earlier run's files.
	UnawareName = "unaware"
)

// Workspace is that of one attempt. It is part of the agent's journal.
type Workspace struct {
	Attempt ci.AttemptID
	Dir     string // on the host
	Copy    string // the working copy of its cache
	Path    string // at which the step sees Dir
	Origin  string // what it started with, for users
	// Masks has the step's secrets, and the masks of the files that it started with.
	Masks Masks `json:",omitempty"`
}

// state describes an attempt's workspace. It is a stored format, in gob.
type state struct {
	// Format is 0 if the agent has recorded neither masks nor artifacts, as in 0.8.0.
	Format  int
	Step    string
	Sources []source
	// Floor, if set, replaces the times of all sources in this run. Dated names the caches that the times account for.
	Floor int64
	Dated []string
	// Path is Workspace.Path of a process step, in hex. A version that mentioned it would give later steps an alias.
	Path string
	// Conditions has those of the step and of its ancestors, by step.
	Conditions map[string]map[string]string
	// Since is the file system's time when the step got the workspace.
	Since  int64
	Inputs []string

	Masks      Masks
	Repository repository
	// EarlierRun names the run from which files have returned to the step or to an ancestor.
	// EarlierCache is the path of a cache that has brought files of another run.
	EarlierRun, EarlierCache string
	// IncrementalPaths and CheckoutPath are those of the step, and ArtifactPatterns is ci.WorkspacePlan.Artifacts.
	IncrementalPaths ci.Filter
	CheckoutPath     string
	ArtifactPatterns [][]string
	// InheritedEdits has the Edits of the ancestors.
	InheritedEdits map[string]edit
	// Expected is set if files of the earlier run have returned to the step.
	Expected *expectation

	// Left is nil until the step has ended.
	Left *difference
	// Ignored has the outermost of its new paths that git ignores.
	Ignored []string
	// Artifacts has the files that the step has written and that match ArtifactPatterns.
	Artifacts []string
	// Edits has the tracked files that differ from the checkout.
	Edits  map[string]edit
	Doubts Doubts
}

// expectation describes the end of the step in the earlier run.
type expectation struct {
	Artifacts []string
	Edits     map[string]edit
	// AddedSource means that the checkout has a file that the earlier run's had not.
	AddedSource bool
}

// Doubts are the signs that an incremental build may differ from a clean one, which show only when the step has ended.
type Doubts struct {
	// Edited is a file that is no source, and that the step has changed in another way than in the earlier run.
	Edited string
	// Skipped is an artifact of the earlier run that the step has not written again.
	Skipped string
}

const stateFormat = 1

// tick separates the times of two sources.
const tick = int64(time.Microsecond)

// timeOf returns the modification time of the source with an index.
func (s *state) timeOf(i int) int64 {
	switch {
	case s.Floor != 0:
		return s.Floor + int64(i)*tick
	case s.Sources[i].Changed != 0:
		return s.Sources[i].Changed
	}
	return s.Sources[i].First
}

// StateName returns the path of an attempt's state in a version.
func StateName(attempt ci.AttemptID) string { return path.Join(stateDir, string(attempt)) }

func decodeState(r io.Reader) (*state, error) {
	var s state
	err := gob.NewDecoder(bufio.NewReader(r)).Decode(&s)
	if err != nil {
		return nil, fmt.Errorf("cannot read the list of the workspace's sources: %w", err)
	}
	return &s, nil
}

func readState(name string) (*state, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return decodeState(f)
}

func (w Workspace) statePath() string { return filepath.Join(w.Copy, StateName(w.Attempt)) }

func (w Workspace) writeState(s *state) error {
	err := os.MkdirAll(filepath.Join(w.Copy, stateDir), 0o755)
	if err != nil {
		return err
	}
	partial := filepath.Join(w.Copy, "state.new")
	f, err := os.Create(partial)
	if err != nil {
		return err
	}
	err = errors.Join(gob.NewEncoder(f).Encode(s), f.Close())
	if err != nil {
		return err
	}
	return os.Rename(partial, w.statePath())
}

// CheckLeft returns an error unless a working copy has what its step has left.
func CheckLeft(workingCopy string) error {
	_, err := os.Lstat(filepath.Join(workingCopy, filesDir))
	if errors.Is(err, os.ErrNotExist) {
		return errors.New("the files could not be taken out of the workspace")
	}
	return err
}
