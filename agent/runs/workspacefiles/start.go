package workspacefiles

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrOtherCheckout means that the files of an earlier step belong to other sources.
var ErrOtherCheckout = errors.New("an earlier step had other sources; give both steps the same checkout, or set workspace: fresh on one")

// Start prepares a workspace. Its methods are called in the order of this file and of times.go, except that
// UseEarlier runs concurrently with the checkout and Scan.
type Start struct {
	Workspace
	step      string
	plan      ci.WorkspacePlan
	ancestors []ci.InheritedCache
	reports   []string

	scanned chan struct{} // closed when state has the sources
	state   state
	index   map[string]int
	dirs    map[string]directory // the directories of the checkout that earlier steps have changed

	// earlier is the state of the earlier run, if its files have returned.
	earlier *state
	changed int
	dated   string // the cache that has made all sources new
}

// NewStart takes what the coordinator has sent, and the patterns of the step's reports.
func NewStart(attempt ci.AttemptID, step string, left *ci.Inheritance, reports []string) (*Start, error) {
	plan, err := left.WorkspacePlan()
	if err != nil {
		return nil, err
	}
	s := &Start{Workspace: Workspace{Attempt: attempt}, step: step, plan: plan, reports: reports, scanned: make(chan struct{})}
	s.state.Conditions = map[string]map[string]string{}
	for _, c := range left.Caches {
		if c.Result.Path == ci.WorkspaceCachePath {
			s.ancestors = append(s.ancestors, c)
		}
	}
	return s, nil
}

// Plan returns what the coordinator has decided, as changed by BuildClean.
func (s *Start) Plan() ci.WorkspacePlan { return s.plan }

// BuildClean gives up the earlier run's files, for a reason that continues "because".
func (s *Start) BuildClean(reason string) {
	s.plan.Earlier = nil
	s.plan.Clean = reason
}

// Scan reads the checkout, before anything else is put into it.
func (s *Start) Scan(ctx context.Context, dir string) (err error) {
	s.Dir = dir
	s.state.Sources, err = newScanner(dir).scan(ctx, nil, ".")
	if err != nil {
		return fmt.Errorf("cannot read the checkout: %w", err)
	}
	for i := range s.state.Sources {
		s.state.Sources[i].First = s.plan.Time.UnixNano() + int64(i)*tick
	}
	s.index = indexOf(s.state.Sources)
	close(s.scanned)
	return nil
}

// Stored is the workspace that the step has left in the earlier run.
type Stored interface {
	// ReadFile fetches the version if necessary.
	ReadFile(ctx context.Context, name string) ([]byte, error)
	// Restore adds the selected files of that attempt to those of the ancestors. It fails if one is not older than before.
	Restore(ctx context.Context, selects func(name string) bool, before int64) error
}

// UseEarlier adds the earlier run's files, or notes why the step builds clean. It returns only the error of ctx.
func (s *Start) UseEarlier(ctx context.Context, stored Stored) error {
	s.earlier = nil
	if s.plan.Earlier == nil {
		return nil
	}
	name := s.plan.Earlier.Name
	reason, err := s.restore(ctx, stored)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, versionstore.ErrTooNew):
		s.BuildClean(fmt.Sprintf("in run %s, %s; check the clocks of the hosts", name, inWorkspace(err)))
	case errors.Is(err, versionstore.ErrConflict):
		s.BuildClean(fmt.Sprintf("%s, and this one had changed it in run %s", inWorkspace(err), name))
	case err != nil:
		s.BuildClean(fmt.Sprintf("the files of run %s are unavailable: %s", name, ci.Cut(err.Error(), maxCause)))
	case reason != "":
		s.BuildClean(reason + " since run " + name)
	}
	return nil
}

const maxCause = 150

// inWorkspace turns the path at the start of an error of versionstore.Overlay into one of the workspace.
func inWorkspace(err error) string { return strings.Replace(err.Error(), `"`+filesDir+"/", `"`, 1) }

func (s *Start) restore(ctx context.Context, stored Stored) (whyNot string, _ error) {
	data, err := stored.ReadFile(ctx, StateName(s.plan.Earlier.Attempt))
	if err != nil {
		return "", err
	}
	earlier, err := decodeState(bytes.NewReader(data))
	if err != nil {
		return "", err
	}
	select {
	case <-s.scanned:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	whyNot = whyClean(earlier.Sources, s.state.Sources, s.index)
	if whyNot != "" {
		return whyNot, nil
	}
	err = stored.Restore(ctx, newReturning(earlier, s.state.Sources, s.index, s.reports).selects, s.plan.Time.UnixNano())
	if err != nil {
		return "", err
	}
	s.earlier = earlier
	return "", nil
}

// MoveIn applies the difference in a working copy to the checkout.
func (s *Start) MoveIn(ctx context.Context, workingCopy string) error {
	s.Copy = workingCopy
	if s.earlier != nil {
		s.changed = followEarlier(s.earlier.Sources, s.state.Sources)
		s.state.Path = s.earlier.Path
	}
	err := s.followAncestors()
	if err != nil {
		return err
	}
	s.dirs = map[string]directory{}
	return s.open(func(m mover) error {
		err := m.removeSources()
		if err != nil {
			return err
		}
		return m.moveIn(ctx, s.dirs)
	})
}

func (s *Start) followAncestors() error {
	dir := filepath.Join(s.Copy, stateDir)
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		var ancestor *state
		ancestor, err = readState(filepath.Join(dir, f.Name()))
		if err == nil {
			err = s.state.followAncestor(ancestor)
		}
		if err == nil {
			err = os.Remove(filepath.Join(dir, f.Name()))
		}
		if err != nil {
			return err
		}
	}
	return err
}

// EarlierPath returns where the process steps before this one have seen the workspace, or "".
func (s *Start) EarlierPath() string {
	path, _ := hex.DecodeString(s.state.Path) // Finish has encoded it
	return string(path)
}

// WhyUnfit returns why the earlier run's files that the workspace has must not be used under some conditions, or "".
func (s *Start) WhyUnfit(conditions map[string]string) string {
	if s.earlier == nil {
		return ""
	}
	differs := firstDifference(s.earlier.Conditions[s.step], conditions)
	if differs != "" {
		return fmt.Sprintf("%s differs from run %s", differs, s.plan.Earlier.Name)
	}
	for _, step := range slices.Sorted(maps.Keys(s.state.Conditions)) { // a step such as configure decides what this one builds
		earlier, ran := s.earlier.Conditions[step]
		differs = firstDifference(earlier, s.state.Conditions[step])
		if ran && differs != "" {
			return fmt.Sprintf("in step %s, %s differs from run %s", step, differs, s.plan.Earlier.Name)
		}
	}
	return ""
}

// Finish stores what Leave needs, and sets Origin.
func (s *Start) Finish(conditions map[string]string, inputs []string) error {
	s.state.Conditions[s.step] = conditions
	s.state.Inputs = inputs
	if s.Path != ci.WorkspaceContainerPath {
		s.state.Path = hex.EncodeToString([]byte(s.Path))
	}
	s.Origin = s.origin()
	if s.earlier == nil {
		err := os.WriteFile(filepath.Join(s.Copy, UnawareName), nil, 0o644)
		if err != nil {
			return err
		}
	}
	return s.writeState(&s.state)
}

// maxNamed is the number of ancestors that Origin names.
const maxNamed = 4

func (s *Start) origin() string {
	var parts []string
	switch {
	case s.earlier != nil:
		files := 0
		for i := range s.state.Sources {
			if !isDir(s.state.Sources[i].Mode) {
				files++
			}
		}
		parts = append(parts, fmt.Sprintf("incremental from run %s; %d of %d sources changed", s.plan.Earlier.Name, s.changed, files))
		if len(s.earlier.Ignored) == 0 {
			parts = append(parts, "no file has returned, because git ignores none that the step left")
		}
	case s.plan.Clean != "":
		parts = append(parts, "clean build, because "+s.plan.Clean)
	}
	var steps []string
	for _, c := range s.ancestors[:min(len(s.ancestors), maxNamed)] {
		steps = append(steps, fmt.Sprintf("step %s on %s", c.Step, c.Host))
	}
	if len(s.ancestors) > maxNamed {
		steps = append(steps, fmt.Sprintf("and %d more", len(s.ancestors)-maxNamed))
	}
	if len(steps) > 0 {
		parts = append(parts, "continues "+strings.Join(steps, ", "))
	}
	if len(parts) == 0 {
		parts = append(parts, "starts with the checkout")
	}
	if s.dated != "" {
		parts = append(parts, fmt.Sprintf("all sources count as new, because the cache at %s has files of another run", s.dated))
	}
	return strings.Join(parts, "; ")
}
