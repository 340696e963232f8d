package actions

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	defaultTimeout = 6 * time.Hour // GitHub's
	maxStepID      = 64
	tokenSecret    = "GITHUB_TOKEN" //nolint:gosec // a name
)

var errTooManyJobs = fmt.Errorf("the workflow has more than %d jobs with its matrices and reusable workflows", spec.MaxSteps)

// frames is the path of a step or of a reusable workflow's instance.
type frames = []ci.ActionsFrame

// pathKey identifies a path within its run. It is a prefix of the keys of all paths below it.
func pathKey(path frames) string {
	var key strings.Builder
	for _, f := range path {
		key.WriteString(f.Job + "#" + f.Key + "/")
	}
	return key.String()
}

// jobKey identifies a job of the file that parent calls, with all its combinations.
func jobKey(parent frames, job string) string { return pathKey(parent) + job + "#" }

// jobsOn returns the job of each frame of a path, and the file that defines the last.
func jobsOn(w *ci.ActionsWorkflow, path frames) (jobs []*ci.ActionsJob, file *ci.ActionsFile) {
	next := 0
	for _, f := range path {
		file = &w.Files[next]
		job := findJob(file, f.Job)
		jobs, next = append(jobs, job), job.Calls
	}
	return jobs, file
}

func findJob(file *ci.ActionsFile, id string) *ci.ActionsJob {
	for i := range file.Jobs {
		if file.Jobs[i].ID == id {
			return &file.Jobs[i]
		}
	}
	return nil
}

// baseStep has the defaults of a native step, such as its retry rules.
var baseStep = sync.OnceValue(func() ci.Step {
	w, _ := spec.Parse([]byte("steps: [{image: none, run: none}]"), spec.Options{})
	s := w.Steps[0]
	s.Image, s.Run, s.Shell, s.Timeout = "", "", nil, defaultTimeout
	return s
})

// layout turns the jobs of a workflow into steps.
type layout struct {
	w *ci.ActionsWorkflow
	// matrices has the combinations of the jobs with a computed matrix, by jobKey, as far as they are known.
	matrices map[string]frames
	static   map[*ci.ActionsJob]frames
	passes   map[string][]string // the secrets that a template of Passes reads
	// ids has the ids of the steps and groups, by pathKey and jobKey. An id never changes within a run.
	ids   map[string]string
	taken map[string]bool

	steps        []ci.Step
	needs, bytes int
	// failed is the job at which err occurred.
	failed *ci.ActionsJob
	err    error
}

// newLayout continues from the steps that a run already has.
func newLayout(w *ci.ActionsWorkflow, earlier []ci.Step) *layout {
	l := &layout{w: w, matrices: map[string]frames{}, static: map[*ci.ActionsJob]frames{}, ids: map[string]string{}, taken: map[string]bool{}}
	l.passes = map[string][]string{}
	seen := map[string]bool{}
	for i := range earlier {
		s := &earlier[i]
		path := s.Actions.Path
		l.ids[pathKey(path)], l.taken[s.ID] = s.ID, true
		if group := s.Group(); group != "" {
			l.ids[jobKey(path[:len(path)-1], path[len(path)-1].Job)], l.taken[group] = group, true
		}
		for depth, f := range path {
			if key := pathKey(path[:depth+1]); f.Key != "" && !seen[key] {
				job := jobKey(path[:depth], f.Job)
				l.matrices[job], seen[key] = append(l.matrices[job], f), true
			}
		}
	}
	return l
}

// origin is what the steps of a reusable workflow take from the job that calls it.
type origin struct {
	path     frames
	id, name string // prefixes
	needs    []string
}

// addFile adds the steps of a file's jobs, and returns the ids of those that no other of them needs.
func (l *layout) addFile(file *ci.ActionsFile, from origin) (last []string) {
	ends, needed := map[string][]string{}, map[string]bool{}
	var add func(job *ci.ActionsJob) []string
	add = func(job *ci.ActionsJob) []string {
		if ids, done := ends[job.ID]; done || l.err != nil {
			return ids
		}
		own := from
		if len(job.Needs) > 0 {
			own.needs = nil
		}
		for _, id := range job.Needs {
			own.needs, needed[id] = append(own.needs, add(findJob(file, id))...), true
		}
		ends[job.ID] = l.addJob(job, own)
		return ends[job.ID]
	}
	for i := range file.Jobs {
		add(&file.Jobs[i])
	}
	for i := range file.Jobs {
		if id := file.Jobs[i].ID; !needed[id] {
			last = append(last, ends[id]...)
		}
	}
	return last
}

// addJob adds the steps of a job, and returns the ids that its dependents wait for.
func (l *layout) addJob(job *ci.ActionsJob, from origin) (ends []string) {
	key, id := jobKey(from.path, job.ID), from.id+job.ID
	var group string
	if job.Strategy != "" && job.Calls == 0 {
		group = l.id(key, id)
	}
	all := l.matrices[key]
	if computed(job) {
		s := ci.Step{Name: from.name + staticName(job, nil) + " (matrix)"}
		s.Actions = &ci.ActionsStep{Path: append(slices.Clip(from.path), ci.ActionsFrame{Job: job.ID}), Expands: true}
		if group != "" {
			s.Variant = &ci.Variant{Group: group}
		}
		ends = []string{l.add(job, s, id+".matrix", from.needs)}
		from.needs = []string{ends[0]}
	} else if all = l.static[job]; all == nil {
		all, _ = combinations(job, newScope(nil)) // the compiler has checked it
		l.static[job] = all
	}
	for _, f := range all {
		if l.err != nil {
			break
		}
		path, values := append(slices.Clip(from.path), f), labels(job, f)
		name := from.name + displayName(job, f, values)
		own := strings.Join(append([]string{id}, values...), "-")
		if len(own) > maxStepID*3/4 && f.Total > 0 {
			own = id + "-" + strconv.Itoa(f.Index+1)
		}
		if job.Calls != 0 {
			ends = append(ends, l.addFile(&l.w.Files[job.Calls], origin{path, own + ".", name + " / ", from.needs})...)
			continue
		}
		s := l.jobStep(path)
		if s.Name = name; group != "" {
			s.Variant = &ci.Variant{Group: group, Matrix: map[string]string{}, MaxParallel: f.MaxParallel, FailFast: f.FailFast}
			for key, v := range decodeObject(f.Matrix) {
				s.Variant.Matrix[brief(key)] = brief(strings.Join(leaves(v, job.Strategy), ", "))
			}
		}
		ends = append(ends, l.add(job, s, own, from.needs))
	}
	return ends
}

func (l *layout) jobStep(path frames) ci.Step {
	jobs, _ := jobsOn(l.w, path)
	s := baseStep()
	s.SetActions(&ci.ActionsStep{Path: path, Secrets: l.storedSecrets(jobs), Permissions: permissions(jobs)})
	s.Actions.CacheMode = cacheModeOf(jobs)
	s.Actions.Features = jobs[len(jobs)-1].Features
	for _, name := range jobs[len(jobs)-1].Outputs {
		if s.Outputs == nil {
			s.Outputs = map[string]string{}
		}
		s.Outputs[name] = name
	}
	return s
}

func (l *layout) add(job *ci.ActionsJob, s ci.Step, id string, needs []string) string {
	s.ID, s.Line, s.Needs, s.Name = l.id(pathKey(s.Actions.Path), id), job.Line, needs, ci.Cut(s.Name, spec.MaxName)
	l.steps, l.needs = append(l.steps, s), l.needs+len(needs)
	for _, f := range s.Actions.Path {
		l.bytes += len(f.Matrix)
	}
	for _, name := range slices.Concat(s.Actions.Secrets, job.Outputs) {
		l.bytes += 2 * len(name)
	}
	switch {
	case l.err != nil:
	case len(l.steps) > spec.MaxSteps:
		l.failed, l.err = job, errTooManyJobs
	case l.needs > maxNeeds:
		l.failed, l.err = job, fmt.Errorf("the jobs wait for each other in more than %d ways; put a single job between large matrices", maxNeeds)
	case l.bytes > maxMatrices:
		l.failed, l.err = job, fmt.Errorf("the combinations of all jobs have more than %d MiB", maxMatrices>>20)
	}
	return s.ID
}

var notInID = regexp.MustCompile(`[^a-z0-9._-]+`)

// id returns the id of a step or group, which is as close to the wanted one as the rules for ids allow.
func (l *layout) id(key, wanted string) string {
	if id, ok := l.ids[key]; ok {
		return id
	}
	base := cmp.Or(strings.Trim(notInID.ReplaceAllString(strings.ToLower(wanted), "-"), "._-"), "job")
	id := ci.Cut(base, maxStepID)
	for n := 2; l.taken[id]; n++ {
		suffix := "-" + strconv.Itoa(n)
		id = ci.Cut(base, maxStepID-len(suffix)) + suffix
	}
	l.ids[key], l.taken[id] = id, true
	return id
}

// labels returns the values of a combination in the order of the file.
func labels(job *ci.ActionsJob, f ci.ActionsFrame) []string {
	if f.Matrix == "" {
		return nil
	}
	return leaves(decodeObject(f.Matrix), job.Strategy)
}

func leaves(v any, strategy string) (out []string) {
	switch v := v.(type) {
	case object:
		for _, key := range keyOrder(strategy, v) {
			out = append(out, leaves(v[key], strategy)...)
		}
	case []any:
		for _, item := range v {
			out = append(out, leaves(item, strategy)...)
		}
	default:
		if text := brief(actionsexpr.Text(v)); text != "" {
			out = append(out, text)
		}
	}
	return out
}

// staticName evaluates a job's name with the given contexts. If it needs others, the job's id stands in.
func staticName(job *ci.ActionsJob, contexts object) string {
	name, err := cheapScope(contexts).text(job.Name)
	if name = brief(name); err != nil || name == "" {
		return job.ID
	}
	return name
}

// displayName names a combination as GitHub does: a name without expressions gets the values appended.
func displayName(job *ci.ActionsJob, f ci.ActionsFrame, values []string) string {
	name := staticName(job, matrixContexts(job, f))
	if len(values) > 0 && (!hasExpression(job.Name) || name == job.ID) {
		name += " (" + brief(strings.Join(values, ", ")) + ")"
	}
	return name
}

// storedSecrets returns the names of the tenant's secrets that reach the last job through its callers.
func (l *layout) storedSecrets(jobs []*ci.ActionsJob) []string {
	names := jobs[len(jobs)-1].Secrets
	for _, caller := range slices.Backward(jobs[:len(jobs)-1]) {
		if caller.Inherit {
			continue
		}
		var passed []string
		for name, template := range caller.Passes {
			if slices.Contains(names, name) || slices.Contains(names, ci.AllNames) {
				if _, known := l.passes[template]; !known {
					l.passes[template] = namesRead("secrets", references(template))
				}
				passed = append(passed, l.passes[template]...)
			}
		}
		names = nameList(passed)
	}
	return names
}

// namesRead returns the secrets or variables that expressions read.
func namesRead(context string, refs []actionsexpr.Reference) (names []string) {
	for _, ref := range refs {
		if ref.Context == context && ref.Member != tokenSecret {
			names = append(names, cmp.Or(ref.Member, ci.AllNames))
		}
	}
	return nameList(names)
}

// nameList sorts names and drops repetitions. A very long list becomes all names.
func nameList(names []string) []string {
	if names = slices.Compact(slices.Sorted(slices.Values(names))); len(names) > maxNames || slices.Contains(names, ci.AllNames) {
		return []string{ci.AllNames}
	}
	return names
}

// permissions returns those of the last job. A reusable workflow can only reduce what its caller sets.
func permissions(jobs []*ci.ActionsJob) map[string]string {
	var granted map[string]string
	for _, job := range jobs {
		if job.Permissions == nil {
			continue
		}
		own := map[string]string{}
		for name, level := range job.Permissions {
			if granted == nil {
				own[name] = level
			} else if granted[name] != "" {
				own[name] = min(level, granted[name]) // "read" sorts before "write"
			}
		}
		granted = own
	}
	if granted == nil {
		return map[string]string{"contents": "read", "packages": "read"}
	}
	return granted
}
