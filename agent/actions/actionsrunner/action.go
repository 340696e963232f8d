package actionsrunner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

const (
	dockerScheme = "docker://"
	// maxNesting is GitHub's limit for composite actions that use each other.
	maxNesting = 10
	// maxSteps bounds a job with all its composite actions, which can multiply at each level.
	maxSteps = 20_000
)

// action is one use of an action: its metadata, and where its files are.
type action struct {
	Inputs  map[string]struct{ Default, DeprecationMessage scalar }
	Outputs map[string]struct{ Value scalar }
	Runs    struct {
		Using, Pre, Main, Post string
		PreIf                  scalar `json:"pre-if"`
		PostIf                 scalar `json:"post-if"`
		Steps                  []*step

		Image, Entrypoint string
		PreEntrypoint     string `json:"pre-entrypoint"`
		PostEntrypoint    string `json:"post-entrypoint"`
		Args, Env         any
	}

	// root is the downloaded repository that contains dir. It is empty for a local action.
	root, dir string
	// repository and ref are empty for a local action and for an image.
	repository, ref string
	// frame has the state of a composite action, and is nil for other kinds.
	frame *frame
}

// program returns the script or entrypoint of a stage.
func (a *action) program(at stage) string {
	if a.Runs.Using == "docker" {
		return [...]string{a.Runs.PreEntrypoint, a.Runs.Entrypoint, a.Runs.PostEntrypoint}[at]
	}
	return [...]string{a.Runs.Pre, a.Runs.Main, a.Runs.Post}[at]
}

// has reports whether a step has work in a stage.
func (s *step) has(at stage) bool {
	switch {
	case at == stageMain:
		return true
	case s.action == nil:
		return false
	case s.action.frame != nil:
		return len(s.action.frame.stepsOf(at)) > 0
	}
	return s.action.program(at) != ""
}

// prepare checks the steps of a frame, and downloads their remote actions at any depth. A local
// action is read when its step starts, because an earlier step checks it out.
func (j *job) prepare(ctx context.Context, f *frame) error {
	count := j.stepCount.Add(int64(len(f.steps)))
	if f.depth > maxNesting {
		return fmt.Errorf("composite actions are nested deeper than %d levels", maxNesting)
	}
	if count > maxSteps {
		return fmt.Errorf("the job has more than %d steps with those of its composite actions", maxSteps)
	}
	for i, s := range f.steps {
		if s != nil && s.controls() {
			continue
		}
		if s == nil || (s.Run == nil) == (s.Uses == "") {
			return fmt.Errorf("step %d needs either run or uses", i+1)
		}
		if s.Run != nil && s.Shell == "" && f.depth > 0 {
			return fmt.Errorf("step %d of the composite action needs shell", i+1)
		}
		s.saved = map[string]string{}
		s.Uses = scalar(strings.TrimSpace(string(s.Uses)))
		if s.Run != nil || strings.HasPrefix(string(s.Uses), "./") {
			continue
		}
		if err := j.load(ctx, f, s); err != nil {
			return err
		}
	}
	return nil
}

// load sets the action of a step.
func (j *job) load(ctx context.Context, f *frame, s *step) (err error) {
	a := new(action)
	uses := string(s.Uses)
	switch {
	case strings.HasPrefix(uses, dockerScheme):
		a.Runs.Using = "docker"
		a.Runs.Image = uses
	case strings.HasPrefix(uses, "./"):
		a.dir = filepath.Join(j.workspace, uses)
		err = a.read(uses)
		if errors.Is(err, errNoMetadata) {
			err = fmt.Errorf("%w; an action of the repository needs actions/checkout first", err)
		}
	case strings.HasPrefix(uses, actions.SelfPrefix):
		err = j.fetchSibling(ctx, a, f.action, uses)
	default:
		err = j.fetch(ctx, a, uses)
	}
	if err == nil && a.Runs.Using == "composite" {
		a.frame = &frame{steps: a.Runs.Steps, action: a, depth: f.depth + 1}
		err = j.prepare(ctx, a.frame)
	}
	if err == nil {
		s.action = a
	}
	return err
}

var remoteAction = regexp.MustCompile(`^([\w.-]+/[\w.-]+)(?:/([^@]*))?@(\S+)$`)

func (j *job) fetch(ctx context.Context, a *action, uses string) error {
	uses, err := j.actions.Uses(ctx, uses)
	if err != nil {
		return err
	}
	m := remoteAction.FindStringSubmatch(uses)
	if m == nil {
		return fmt.Errorf("%q is not an action; write OWNER/REPO@REF, ./PATH, $/PATH or docker://IMAGE", uses)
	}
	a.repository, a.ref = m[1], m[3]
	a.root, err = j.actions.Fetch(ctx, a.repository, a.ref)
	if err != nil {
		return fmt.Errorf("cannot fetch the action %s@%s: %w", a.repository, a.ref, err)
	}
	return a.readBelowRoot(m[2], uses)
}

// fetchSibling resolves $/PATH in the repository of the composite action parent. As on GitHub, the steps of
// the job and of a local action use the repository of the job's file.
func (j *job) fetchSibling(ctx context.Context, a, parent *action, uses string) (err error) {
	dir, ok := actions.SelfPath(uses)
	switch {
	case !ok:
		return fmt.Errorf("%q is not a directory of the repository; write $/PATH, without a ref", uses)
	case parent != nil && parent.root != "":
		*a = action{repository: parent.repository, ref: parent.ref, root: parent.root}
	case j.calledFrom.Repo != "":
		*a = action{repository: j.calledFrom.Repo, ref: actionsexpr.Text(j.jobContext["workflow_sha"])}
		a.root, err = j.actions.Fetch(ctx, a.repository, j.calledFrom.Ref) // the run has pinned the ref to that commit
	default:
		*a = action{repository: actionsexpr.Text(j.github["repository"]), ref: actionsexpr.Text(j.github["sha"])}
		a.root, err = j.actions.FetchOwn(ctx)
	}
	if err != nil {
		return fmt.Errorf("cannot fetch the action %s of %s: %w", uses, a.repository, err)
	}
	return a.readBelowRoot(dir, uses)
}

func (a *action) readBelowRoot(dir, uses string) error {
	a.dir = filepath.Join(a.root, dir)
	err := a.read(uses)
	if errors.Is(err, errNoMetadata) {
		return fmt.Errorf("the action's repository has no action.yml, action.yaml or Dockerfile in %q", cmp.Or(dir, "."))
	}
	return err
}

var (
	errNoMetadata = errors.New("the action has no action.yml, action.yaml or Dockerfile")
	nodeRuntime   = regexp.MustCompile(`^node\d+$`)
)

func (a *action) read(uses string) error {
	for _, name := range []string{"action.yml", "action.yaml", "Dockerfile", "dockerfile"} {
		text, err := os.ReadFile(filepath.Join(a.dir, name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
		case strings.HasPrefix(name, "action."):
			err = a.decode(text, name)
		default:
			a.Runs.Using = "docker"
			a.Runs.Image = name
		}
		if err != nil {
			return fmt.Errorf("cannot read the action %s: %w", uses, err)
		}
		return nil
	}
	return errNoMetadata
}

func (a *action) decode(text []byte, file string) error {
	value, err := actions.ReadMetadata(text, file)
	if err != nil {
		return err
	}
	if err := convert(value, a); err != nil {
		return err
	}
	runs := &a.Runs
	runs.Using = strings.ToLower(runs.Using)
	switch {
	case runs.Using == "composite" && runs.Steps != nil:
		return checkStepKeys(value)
	case runs.Using == "docker" && runs.Image != "", nodeRuntime.MatchString(runs.Using) && runs.Main != "":
		return nil
	}
	if runs.Using == "" {
		return errors.New("its metadata has no runs.using, as in actions/checkout@v1, which is built into GitHub's runner; use a later version")
	}
	return errors.New("runs.using must be composite with steps, docker with an image, or a version such as node24 with main")
}

// checkStepKeys refuses unknown keys, as GitHub does. A misspelled if would otherwise run its step.
func checkStepKeys(metadata any) error {
	var written struct{ Runs struct{ Steps []object } }
	err := convert(metadata, &written)
	for i, keys := range written.Runs.Steps {
		for key := range keys {
			if !slices.Contains(strings.Fields(actions.StepKeys), key) {
				return fmt.Errorf("step %d has the unknown key %s", i+1, key)
			}
		}
	}
	return err
}

// inputs evaluates the step's with, and the defaults of the action's other inputs.
func (x *execution) inputs(ctx context.Context) (*actionsexpr.Object, error) {
	a := x.step.action
	scope := x.processScope(ctx)
	given, err := evaluateVariables(scope, "with", x.step.With)
	if err != nil {
		return nil, err
	}
	inputs := contextOf(given, false)
	declared := map[string]bool{"args": a.Runs.Using == "docker", "entrypoint": a.Runs.Using == "docker"}
	for _, name := range slices.Sorted(maps.Keys(a.Inputs)) {
		input := a.Inputs[name]
		declared[strings.ToLower(name)] = true
		if _, isGiven := inputs.Get(name); isGiven {
			if input.DeprecationMessage != "" && x.stage == stageMain {
				x.job.log.say("Warning: input %s is deprecated: %s", name, input.DeprecationMessage)
			}
			continue
		}
		value, err := scope.Text(string(input.Default))
		if err != nil {
			return nil, fmt.Errorf("the default of input %s: %w", name, err)
		}
		if value == x.job.Token && a.bypassesEndpoint() {
			x.job.log.say("Input %s does not get the job's token, because the action would send it to api.github.com", name)
			value = ""
		}
		inputs.Set(name, value)
	}
	for name := range inputs.All {
		if !declared[strings.ToLower(name)] && a.dir != "" && x.stage == stageMain {
			x.job.log.say("Warning: the action declares no input %s", name)
		}
	}
	return inputs, nil
}

func inputVariables(inputs *actionsexpr.Object) map[string]string {
	env := map[string]string{}
	for name, value := range inputs.All {
		env["INPUT_"+strings.ToUpper(strings.ReplaceAll(name, " ", "_"))] = actionsexpr.Text(value)
	}
	return env
}
