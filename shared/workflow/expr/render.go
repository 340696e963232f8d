package expr

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// RenderStep returns a copy of step s of run with every template rendered. Env
// is the workflow's, below the step's, below what the retry of the present
// generation sets. Cache keys may still hold hash tokens (ResolveHashes). A
// step that turns out to run as a process has no image; one that turns out to
// have neither executor nor image is refused. Services that do not start
// are still listed; see WithStartedServices. Errors are of kind ci.Invalid.
func RenderStep(run *ci.Run, s *ci.Step) (ci.Step, error) {
	if s.Debug != nil {
		out := *s
		out.Env = map[string]string{}
		maps.Copy(out.Env, s.Env)
		return out, nil
	}
	s = placed(run, s)
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxWork}}
	image := r.text("image", s.Image)
	out := r.place(s)
	out.Image = image
	out.Env = r.env(run, s)
	out.TargetService, out.TargetSandbox = r.text("service", s.TargetService), r.text("sandbox", s.TargetSandbox)
	out.Services, out.Workdir = r.services(s), r.workdir(s)
	out.Artifacts = slices.Clone(s.Artifacts)
	for i := range out.Artifacts {
		a := &out.Artifacts[i]
		a.Name = r.text("artifacts", a.Name)
		a.Paths = r.list("artifacts", a.Paths)
	}
	out.Caches = r.caches(s)
	out.Build = r.build(s.Build)
	if r.err == nil {
		r.err = settleExecutor(&out)
	}
	if r.err != nil {
		return ci.Step{}, r.err
	}
	return out, nil
}

// RenderPlace is RenderStep for who only asks where the step may run: by its executor, queue
// and tags. The others stay templates.
func RenderPlace(run *ci.Run, s *ci.Step) (ci.Step, error) {
	if s.Debug != nil {
		return *s, nil
	}
	r := renderer{scope: ForRun(run, s.ID)}
	out := r.place(placed(run, s))
	return out, r.err
}

// placed returns the step of a GitHub Actions job as its latest attempt was placed.
func placed(run *ci.Run, s *ci.Step) *ci.Step {
	if s.Actions != nil {
		if sr := run.Step(s.ID); sr != nil {
			return s.Placed(sr.Last())
		}
	}
	return s
}

// RenderImages returns s with the images of the step and of its services rendered, within the smaller
// work limit of RenderPlace. Beyond that limit it returns s unchanged.
func RenderImages(run *ci.Run, s ci.Step) ci.Step {
	if !HasTemplate(s.Image) && len(s.Services) == 0 {
		return s
	}
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxPlace}}
	out := s
	out.Image, out.Services = r.text("image", s.Image), slices.Clone(s.Services)
	for i := range out.Services {
		if starts, _ := Eval(out.Services[i].If, r.scope); starts { // RenderStep reports an error
			out.Services[i].Image = r.text("services", out.Services[i].Image)
		}
	}
	if r.err != nil {
		return s
	}
	return out
}

// RenderCaches returns the step's caches as RenderStep renders them, within the smaller work limit
// of RenderPlace, and with an empty host.platform.
func RenderCaches(run *ci.Run, s *ci.Step) ([]ci.CacheSpec, error) {
	if len(s.Caches) == 0 {
		return nil, nil
	}
	if s.Debug != nil {
		return s.Caches, nil
	}
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxPlace}}
	r.scope.anyHost = true
	caches := r.caches(s)
	return caches, r.err
}

func (r *renderer) workdir(s *ci.Step) string {
	dir := path.Clean(r.text("workdir", s.Workdir))
	if r.err == nil && (path.IsAbs(dir) || strings.HasPrefix(dir+"/", "../")) {
		r.err = ci.FieldErrorf(ci.Invalid, "workdir", "cannot start step %s: workdir %q is not below the workspace", s.ID, ci.Cut(dir, 200))
	}
	if dir == "." {
		return ""
	}
	return dir
}

func (r *renderer) caches(s *ci.Step) []ci.CacheSpec {
	caches := slices.Clone(s.Caches)
	for i := range caches {
		c := &caches[i]
		c.Key = r.render(CacheKey, "cache", c.Key)
		c.Restore = slices.Clone(c.Restore)
		for j := range c.Restore {
			c.Restore[j] = r.render(CacheKey, "cache", c.Restore[j])
		}
	}
	return caches
}

func (r *renderer) build(b *ci.Build) *ci.Build {
	if b == nil {
		return nil
	}
	out := *b
	out.Context, out.Dockerfile = r.text("build.context", b.Context), r.text("build.dockerfile", b.Dockerfile)
	out.Target, out.Args, out.Push = r.text("build.target", b.Target), r.textMap("build.args", b.Args), r.list("build.push", b.Push)
	out.Images = slices.Clone(b.Images)
	for i := range out.Images {
		built := r.scope.run.Step(out.Images[i].Step)
		if built != nil && built.State == ci.StepPassed {
			out.Images[i].Outputs = built.Outputs
		}
	}
	return &out
}

func (r *renderer) place(s *ci.Step) ci.Step {
	whole := r.budget
	r.budget = budget{limit: maxPlace}
	out := *s
	out.Executor = r.text("executor", s.Executor)
	out.Queue = r.text("queue", s.Queue)
	out.Tags = r.textMap("tags", s.Tags)
	r.budget = whole
	return out
}

// settleExecutor applies the rule that an image counts only under docker.
func settleExecutor(s *ci.Step) error {
	switch s.Executor {
	case ci.ExecutorDocker:
		if s.Image == "" && s.Build == nil && s.Actions == nil {
			return ci.FieldErrorf(ci.Invalid, "image", "step %s has no image: the docker executor needs one", s.ID)
		}
	case ci.ExecutorProcess:
		s.Image = ""
		if s.RunsIn != "" {
			return ci.FieldErrorf(ci.Invalid, "executor", "step %s has runs_in and cannot run as a process", s.ID)
		}
		if s.User != "" {
			return ci.FieldErrorf(ci.Invalid, "user", "step %s cannot have user: it runs as a process of its agent's user", s.ID)
		}
		if len(s.Services) > 0 {
			return ci.FieldErrorf(ci.Invalid, "services", "step %s cannot have services: it runs as a process of its host", s.ID)
		}
		if s.Run == "" && len(s.Command) == 0 {
			return ci.FieldErrorf(ci.Invalid, "run", "step %s has nothing to run: the process executor needs run or command", s.ID)
		}
	default:
		return ci.FieldErrorf(ci.Invalid, "executor", "step %s has executor %q: it must be docker or process", s.ID, s.Executor)
	}
	return nil
}

// renderer keeps the first error, so that rendering reads as a list of fields.
type renderer struct {
	scope  Scope
	size   int // bytes so far
	budget budget
	err    error
}

func (r *renderer) render(kind Kind, field, src string) string {
	if r.err != nil {
		return ""
	}
	text, err := r.scope.interpolate(kind, src, &r.budget)
	if r.size += len(text); err == nil && r.size > MaxStep {
		err = fmt.Errorf("the values of the step grow beyond %d KiB in all", MaxStep>>10)
	}
	if err != nil {
		r.err = ci.FieldErrorf(ci.Invalid, field, "cannot start step %s: %s: %w", r.scope.step, field, err)
	}
	return text
}

func (r *renderer) text(field, src string) string { return r.render(Text, field, src) }

func (r *renderer) list(field string, src []string) []string {
	out := slices.Clone(src)
	for i := range out {
		out[i] = r.text(field, out[i])
	}
	return out
}

// textMap renders in the order of keys, so that the first error is always the same.
func (r *renderer) textMap(field string, src map[string]string) map[string]string {
	if src == nil {
		return nil
	}
	out := make(map[string]string, len(src))
	for _, k := range slices.Sorted(maps.Keys(src)) {
		out[k] = r.text(field+"."+k, src[k])
	}
	return out
}

// env merges the three layers. What a retry sets is taken as it stands: it
// comes from a person at a prompt, not from the file.
func (r *renderer) env(run *ci.Run, s *ci.Step) map[string]string {
	merged := make(map[string]string)
	if run.Workflow != nil {
		maps.Copy(merged, run.Workflow.Env)
	}
	maps.Copy(merged, variantEnv(s.Variant))
	maps.Copy(merged, s.Env)
	var override map[string]string
	if sr := run.Step(s.ID); sr != nil {
		override = sr.Override.Env
	}
	for k := range override {
		delete(merged, k) // not rendered: its error must not matter
	}
	merged = r.textMap("env", merged)
	maps.Copy(merged, override)
	maps.Copy(merged, triggerEnv(run))
	if run.Dir != "" {
		merged["SLIPWAY_REPO_DIR"] = "./" + run.Dir
	}
	if delete(merged, "SLIPWAY_ENVIRONMENT"); run.Environment != "" {
		merged["SLIPWAY_ENVIRONMENT"] = run.Environment
	}
	return merged
}
