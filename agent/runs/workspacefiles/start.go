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
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrOtherCheckout means that the files of an earlier step belong to other sources.
var ErrOtherCheckout = errors.New("an earlier step had other sources; give both steps the same checkout, or set workspace: fresh on one")

// Start prepares a workspace. Its methods are called in the order of this file and of times.go, except that
// UseEarlier runs concurrently with the checkout and Scan.
type Start struct {
	Workspace
	// Known has the step's conditions that do not depend on its images. It lets UseEarlier refuse a run before restoring its files.
	Known map[string]string

	step      *ci.Step
	seed      string
	plan      ci.WorkspacePlan
	ancestors []ci.InheritedCache
	writers   []ci.AttemptID

	reused  []source      // see Reuse
	scanned chan struct{} // closed when state has the sources
	state   state
	index   map[string]int
	dirs    map[string]directory // the directories of the checkout that earlier steps have changed

	// earlier is the state of the earlier run, if its files have returned.
	earlier *state
	changed int
	// returned means that any of those files was selected.
	returned bool
	masked   []string // the values of the masks of all files
	dated    string   // the cache that has made all sources new
}

// NewStart takes what the coordinator has sent: the rendered step, its inheritance and the seed of its caches.
func NewStart(attempt ci.AttemptID, step *ci.Step, left *ci.Inheritance, seed string) (*Start, error) {
	plan, err := left.WorkspacePlan()
	if err != nil {
		return nil, err
	}
	s := &Start{Workspace: Workspace{Attempt: attempt}, step: step, seed: seed, plan: plan, writers: left.Writers, scanned: make(chan struct{})}
	s.state = state{
		Format: stateFormat, Step: step.ID, Conditions: map[string]map[string]string{}, InheritedEdits: map[string]edit{},
		IncrementalPaths: step.IncrementalPaths, CheckoutPath: step.Checkout.Path, ArtifactPatterns: plan.Artifacts,
	}
	s.state.Repository.Changes = map[string]gitChange{}
	ahead := time.Until(plan.Time)
	if ahead > maxClockWait { // only a comparison with the earlier run needs the coordinator's time
		s.plan.Time = time.Now()
		if plan.Earlier != nil {
			s.BuildClean(fmt.Sprintf("the run was created %s ahead of this host's clock; synchronize the clocks", ahead.Round(time.Second)))
		}
	}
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
	scanner := newScanner(dir)
	defer scanner.close()
	scanner.reused, s.reused = s.reused, nil
	s.state.Sources, err = scanner.scan(ctx, make([]source, 0, len(scanner.reused)), ".")
	if err != nil {
		return fmt.Errorf("cannot read the checkout: %w", err)
	}
	for i := range s.state.Sources {
		s.state.Sources[i].First = s.plan.Time.UnixNano() + int64(i)*tick
	}
	s.index = indexOf(s.state.Sources)
	root, exists := s.index[path.Clean(s.step.Checkout.Path)]
	if exists && !s.state.Sources[root].NoGit {
		s.state.Repository.Dir = path.Join(s.step.Checkout.Path, gitDir)
	}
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
		s.BuildClean(reason)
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
	whyNot = s.whyNotFrom(earlier)
	if whyNot != "" {
		return whyNot, nil
	}
	masked, err := earlier.Masks.Open(s.seed)
	if err != nil {
		return "", err
	}
	uploaded := slices.Clone(s.plan.Artifacts)
	for _, spec := range s.step.Artifacts {
		uploaded = append(uploaded, spec.Paths)
	}
	returning := newReturning(earlier, s.state.Sources, s.index, uploaded)
	selects := func(name string) bool {
		selected := returning.selects(name)
		s.returned = s.returned || selected
		return selected
	}
	err = stored.Restore(ctx, selects, s.plan.Time.UnixNano())
	if err != nil {
		return "", err
	}
	s.earlier = earlier
	s.masked = masked
	return "", nil
}

// whyNotFrom returns why the step cannot use the earlier run, or "".
func (s *Start) whyNotFrom(earlier *state) string {
	name := s.plan.Earlier.Name
	change := whyClean(earlier.Sources, s.state.Sources, s.index, s.state.incrementalPaths())
	lastTime := s.plan.Time.UnixNano() + int64(len(earlier.Sources))*tick
	switch {
	case earlier.Format < stateFormat:
		return fmt.Sprintf("the agent of run %s did not record which of its files are secret", name)
	case change != "":
		return change + " since run " + name
	case hasTimeAfter(earlier.Sources, lastTime):
		return fmt.Sprintf("the sources of run %s have a time in the future; check the clocks of the coordinators", name)
	case len(earlier.Masks) > maxEarlierMasks:
		return fmt.Sprintf("the runs up to %s have masked more than %d KiB", name, maxEarlierMasks>>10)
	}
	for _, condition := range slices.Sorted(maps.Keys(s.Known)) {
		if earlier.Conditions[s.step.ID][condition] != s.Known[condition] {
			return fmt.Sprintf("%s differs from run %s", condition, name)
		}
	}
	return ""
}

// MoveIn applies the difference in a working copy to the checkout.
func (s *Start) MoveIn(ctx context.Context, workingCopy string) error {
	s.Copy = workingCopy
	if s.earlier != nil {
		s.changed = followEarlier(s.earlier.Sources, s.state.Sources)
		s.state.Path = s.earlier.Path
		s.state.EarlierRun = s.plan.Earlier.Name
		if s.returned {
			added := countFiles(s.state.Sources) > countFiles(s.earlier.Sources)
			s.state.Expected = &expectation{Artifacts: s.earlier.Artifacts, Edits: s.earlier.Edits, AddedSource: added}
		}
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
		err = m.moveRepositoryIn(&s.state.Repository)
		if err != nil {
			return err
		}
		return m.moveIn(ctx, s.dirs)
	})
}

// Masked returns the values that the steps which have written the workspace's files had to mask.
func (s *Start) Masked() []string { return s.masked }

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
			err = s.follow(ancestor)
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

func (s *Start) follow(ancestor *state) error {
	err := s.state.followAncestor(ancestor)
	if err != nil {
		return err
	}
	masked, err := ancestor.Masks.Open(s.seed)
	if err != nil {
		return err
	}
	s.masked = append(s.masked, masked...)
	return s.state.Repository.follow(&ancestor.Repository, s.writers)
}

// NoteRepository records the checkout's .git directory, once the agent has stopped changing it.
func (s *Start) NoteRepository(ctx context.Context) error {
	return s.open(func(m mover) (err error) {
		s.state.Repository.Found, err = m.listRepository(ctx, &s.state.Repository)
		return err
	})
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
	edited := editedFile(s.earlier.InheritedEdits, s.state.InheritedEdits, s.state.incrementalPaths())
	if edited != "" {
		return fmt.Sprintf("an earlier step has left %q different from run %s", edited, s.plan.Earlier.Name)
	}
	differs := firstDifference(s.earlier.Conditions[s.step.ID], conditions)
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

// Finish stores what Leave needs, and sets Origin and Masks. secrets has the values that the step receives.
func (s *Start) Finish(conditions map[string]string, inputs, secrets []string) (err error) {
	s.Masks, err = sealMasks(s.seed, slices.Concat(s.masked, secrets))
	if err != nil {
		return err
	}
	s.state.Conditions[s.step.ID] = conditions
	s.state.Inputs = inputs
	if s.Path != ci.WorkspaceContainerPath {
		s.state.Path = hex.EncodeToString([]byte(s.Path))
	}
	s.Origin = s.origin()
	if s.earlier == nil {
		err = os.WriteFile(filepath.Join(s.Copy, UnawareName), nil, 0o644)
		if err != nil {
			return err
		}
	}
	return s.writeState(&s.state)
}
