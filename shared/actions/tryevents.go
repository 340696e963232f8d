package actions

import (
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file compares the runs that two events start of one workflow, before either run exists.

// MayRun returns the jobs of a bound run's own file whose conditions can be true if no job fails.
func MayRun(r *ci.Run) map[string]bool {
	file := &r.Workflow.Actions.Files[0]
	may := map[string]bool{}
	root, err := rootScope(r, r.Params)
	unknown := func(ref actionsexpr.Reference) bool {
		return ref.Context == "needs" || strings.HasPrefix(ref.Member, "RUN_")
	}
	// afterSkip has the jobs that need a skipped job, directly or not.
	afterSkip := map[string]bool{}
	var decide func(job *ci.ActionsJob)
	decide = func(job *ci.ActionsJob) {
		_, decided := may[job.ID]
		if decided {
			return
		}
		for _, id := range job.Needs {
			need := findJob(file, id)
			decide(need)
			afterSkip[job.ID] = afterSkip[job.ID] || !may[need.ID] || afterSkip[need.ID]
		}
		root.status = map[string]bool{"always": true, "success": !afterSkip[job.ID]}
		may[job.ID] = err != nil || root.evaluator().Predict(job.If, unknown) != actionsexpr.Never
	}
	for i := range file.Jobs {
		decide(&file.Jobs[i])
	}
	return may
}

// DifferingJobs returns the jobs of a workflow's own file that may do something else in one bound run than in the other.
// It judges each job without those that it needs. It reads the workflow and the repository's own actions, but not the
// scripts and programs that those call.
func DifferingJobs(a, b *ci.Run, readFile func(name string) []byte) map[string]bool {
	other := *b
	other.ID = a.ID
	work := new(int)
	c := &comparison{files: a.Workflow.Actions.Files, readFile: readFile, actions: map[string]bool{}}
	for i, r := range []*ci.Run{a, &other} {
		c.scopes[i] = actionsexpr.Scope{Contexts: object{"github": githubContext(r, r.Params)}, Work: work}
	}
	differs := map[string]bool{}
	file := &c.files[0]
	for i := range file.Jobs {
		differs[file.Jobs[i].ID] = !c.sameJob(file, &file.Jobs[i])
	}
	return differs
}

// comparison evaluates the parts of a workflow for two events.
type comparison struct {
	scopes   [2]actionsexpr.Scope
	files    []ci.ActionsFile
	readFile func(name string) []byte
	// actions has the results for the repository's actions, by directory.
	actions map[string]bool
}

// eventVariable matches what tells a script the event.
var eventVariable = regexp.MustCompile(`GITHUB_(EVENT_|REF|HEAD_REF|BASE_REF)|\bcontext\.(eventName|payload|ref|issue)\b`)

func (c *comparison) sameJob(file *ci.ActionsFile, job *ci.ActionsJob) bool {
	if c.neverTrue(job.If) {
		return true
	}
	parts := []any{object{"if": job.If}, job.Timeout, job.ContinueOnError, texts(job.With), texts(job.Passes)}
	for _, text := range []string{file.Shared, job.Strategy, job.RunsOn, job.Body} {
		var document any
		_ = json.Unmarshal([]byte(text), &document) // only an absent key is no JSON
		parts = append(parts, document)
	}
	if !c.same(parts) {
		return false
	}
	if job.Calls == 0 {
		return true
	}
	called := &c.files[job.Calls]
	for _, input := range called.Inputs {
		if !c.same(input.Default) {
			return false
		}
	}
	return c.same(texts(called.Outputs)) && !slices.ContainsFunc(called.Jobs, func(inner ci.ActionsJob) bool { return !c.sameJob(called, &inner) })
}

// neverTrue reports whether a condition is false for both events.
func (c *comparison) neverTrue(condition string) bool {
	unknown := func(ref actionsexpr.Reference) bool { return ref.Context != "github" || !isEventMember(ref.Member) }
	return !slices.ContainsFunc(c.scopes[:], func(s actionsexpr.Scope) bool { return s.Predict(condition, unknown) != actionsexpr.Never })
}

func isEventMember(member string) bool {
	return strings.HasPrefix(member, "EVENT") || strings.Contains(member, "REF")
}

// same compares a JSON value that has templates in its strings.
func (c *comparison) same(value any) bool {
	switch v := value.(type) {
	case string:
		segments, err := actionsexpr.Split(v)
		differs := func(s actionsexpr.Segment) bool { return s.IsExpr && !c.sameExpression(s.Text) }
		return err == nil && !eventVariable.MatchString(v) && !slices.ContainsFunc(segments, differs)
	case []any:
		return !slices.ContainsFunc(v, func(item any) bool { return !c.same(item) })
	case object:
		return c.sameMapping(v)
	}
	return true
}

func (c *comparison) sameMapping(m object) bool {
	condition := actionsexpr.Unwrap(textAt(m, "if"))
	if condition != "" && c.neverTrue(condition) {
		return true
	}
	uses := textAt(m, "uses")
	sameTruth := condition == "" || c.sameExpression("!("+condition+")")
	if !sameTruth || strings.HasPrefix(uses, "./") && !c.sameAction(path.Clean(uses)) {
		return false
	}
	for key, value := range m {
		if !c.same(key) || key != "if" && !c.same(value) {
			return false
		}
	}
	return true
}

func (c *comparison) sameExpression(src string) bool {
	return actionsexpr.Agree(src, "github", c.scopes[0], c.scopes[1])
}

func (c *comparison) sameAction(dir string) bool {
	same, known := c.actions[dir]
	if known {
		return same
	}
	c.actions[dir] = true // an action that uses itself fails for both events
	for _, name := range []string{"action.yml", "action.yaml"} {
		text := c.readFile(path.Join(dir, name))
		if text != nil {
			metadata, _ := ReadMetadata(text, name) // an invalid file fails for both events
			c.actions[dir] = c.same(actionsexpr.Plain(metadata))
			break
		}
	}
	return c.actions[dir]
}
