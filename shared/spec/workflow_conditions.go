package spec

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	codeComparison = "suspect_comparison"
	// maxAdvised bounds the bytes of the expressions that are searched for warnings in one file.
	maxAdvised = 32 << 10
	// maxDomain is the longest list of values that a comparison is checked against.
	maxDomain = 256
)

// The values that states and events have in an expression.
var (
	allEvents       = words(`push tag pull_request schedule workflow dispatch trigger promotion`)
	activeRunStates = words(`queued running blocked`)
	finalRunStates  = words(`passed failed canceled timed_out expired`)
	allRunStates    = slices.Concat(activeRunStates, words(`canceling`), finalRunStates)
	// satisfiedStepStates are those that let a dependent step start.
	satisfiedStepStates = words(`passed soft_failed skipped`)
	finalStepStates     = slices.Concat(satisfiedStepStates, words(`failed canceled timed_out expired not_run lost`))
	allStepStates       = slices.Concat(finalStepStates, words(`pending blocked queued assigned preparing running reporting canceling`))

	// foreignValues maps the states and events of other systems to ours.
	foreignValues = map[string]string{
		"success": "passed", "succeeded": "passed", "failure": "failed", "error": "failed", "timeout": "timed_out",
		"workflow_dispatch": "dispatch", "manual": "dispatch", "api": "dispatch", "ui": "dispatch", "web": "dispatch",
		"workflow_run": "workflow", "workflow_call": "trigger", "trigger_job": "trigger", "cron": "schedule", "release": "tag",
		"pull_request_target": "pull_request", "merge_request_event": "pull_request", "merge_group": "pull_request", "pr": "pull_request",
	}
)

// advice is the parser's state for warnings about expressions and patterns.
type advice struct {
	advised      map[advised]bool
	advisedBytes int
	doubted      map[[2]int]bool // by line and column: expressions with a warning from before their matrix was bound
	triggered    []occasion
	patternWork  int
	scriptWork   int
	fileLister   FileLister
	files        *[]string // of fileLister, once it has been asked
	pathFilters  []pathFilter
	mentions     map[string]mention // the first of each $NAME
}

// advised identifies an expression or a pattern, which each copy of an expanded step repeats.
type advised struct {
	line, col int
	text      string
}

// firstSight reports whether a text at a position is new, and records it.
func (p *parser) firstSight(n *yaml.Node, text string) bool {
	key := advised{n.Line, n.Column, text}
	if p.advised[key] {
		return false
	}
	p.advised[key] = true
	return true
}

// outlines returns the outlines of a use that has not been advised on, within the budget.
func (p *parser) outlines(env *expr.Env, u use) []*expr.Outline {
	if p.advisedBytes > maxAdvised || !p.firstSight(u.node, u.what+":"+u.src) {
		return nil
	}
	p.advisedBytes += len(u.src)
	return env.Outlines(u.kind, u.src)
}

// doubts warns of the suspect comparisons of an expression, and reports whether it has any.
func (p *parser) doubts(o *expr.Outline, u use, domain func(expr.Ref) expr.Domain) bool {
	doubts := o.Doubts(domain)
	for _, d := range doubts {
		line, col := p.source.place(u.node, u.off+d.Off)
		if !p.bound[u.node] || !p.doubted[[2]int{u.node.Line, u.node.Column}] {
			p.add(Warning, line, col, codeComparison, d.Hint, "%s: %s", u.what, d.Msg)
		}
	}
	return len(doubts) > 0
}

func (p *parser) constantWarning(u use, hint, format string, args ...any) {
	line, col := p.source.place(u.node, u.off)
	p.add(Warning, line, col, codeConstantIf, hint, format, args...)
}

// advise warns of a valid expression that cannot work as it reads.
func (p *parser) advise(env *expr.Env, u use, refs []expr.Ref) {
	domain := func(r expr.Ref) expr.Domain { return p.domain(u, r) }
	for _, o := range p.outlines(env, u) {
		if !p.doubts(o, u, domain) && u.kind == expr.Condition && !p.contradiction(o, u, domain) {
			p.againstTriggers(o, u, refs)
		}
	}
}

// contradiction warns of a condition whose comparisons leave only one result, and reports whether it does.
func (p *parser) contradiction(o *expr.Outline, u use, domain func(expr.Ref) expr.Domain) bool {
	if canBeTrue, _ := o.Outcomes(domain); !canBeTrue {
		p.constantWarning(u, "did you mean || in place of &&?", "%s is never true: no value passes its comparisons", u.what)
		return true
	}
	if _, canBeFalse := o.Outcomes(func(expr.Ref) expr.Domain { return expr.Domain{} }); !canBeFalse {
		p.constantWarning(u, "did you mean && in place of ||?", "%s is always true: every value passes one of its comparisons", u.what)
		return true
	}
	return false
}

// domain returns what a name can stand for where an expression is used, whatever started the run.
func (p *parser) domain(u use, r expr.Ref) expr.Domain {
	inSteps := u.step != noStep && !p.w.Steps[u.step].Finally
	switch name := r.String(); {
	case name == "run.event":
		return vocabulary(allEvents, nil, "")
	case name == "run.state" && inSteps:
		return vocabulary(activeRunStates, finalRunStates, "a run has its outcome only in finally and notify; move the step to finally")
	case name == "run.state" && u.step != noStep:
		return vocabulary(finalRunStates, nil, "")
	case name == "run.state":
		return vocabulary(notifiedStates(u.events), allRunStates, "add the event that has this state to events")
	case r.Root == "steps" && !r.Out && inSteps && !p.allowsFailure:
		return vocabulary(satisfiedStepStates, finalStepStates,
			"a step does not run after a failure; move it to finally, or give "+r.Step+" soft_fail and compare with soft_failed")
	case r.Root == "steps" && !r.Out && u.step != noStep:
		return vocabulary(finalStepStates, nil, "")
	case r.Root == "steps" && !r.Out:
		return vocabulary(allStepStates, nil, "")
	case name == "ref.full":
		return fullRef
	case name == "pr.number":
		return pullNumber
	case r.Root == "ref", name == "pr.base":
		return shortRef
	case name == "environment.name" && len(p.w.Environments) > 0:
		values := []string{""}
		for _, e := range p.w.Environments {
			values = append(values, e.Name)
		}
		return expr.Domain{Values: values}
	case r.Root == "params":
		i := slices.IndexFunc(p.w.Params, func(param ci.Param) bool { return param.Name == r.Name })
		if i >= 0 && p.w.Params[i].Type == ci.ParamChoice && len(p.w.Params[i].Options) <= maxDomain {
			return expr.Domain{Values: p.w.Params[i].Options}
		}
	}
	return expr.Domain{}
}

// vocabulary is the domain of a state or an event. elsewhere lists the values that it has only in other places.
func vocabulary(values, elsewhere []string, remedy string) expr.Domain {
	return expr.Domain{Values: values, Hint: func(value string) string {
		ours := cmp.Or(foreignValues[strings.ToLower(value)], value)
		switch {
		case slices.Contains(values, ours):
			return "did you mean " + ours + "?"
		case slices.Contains(elsewhere, ours):
			return remedy
		}
		return ""
	}}
}

// notifiedStates returns the states that a run can have at some events. Without events, it returns all.
func notifiedStates(events []ci.NotifyEvent) (states []string) {
	for _, event := range events {
		switch event {
		case ci.NotifyRunFinished:
			states = append(states, finalRunStates...)
		case ci.NotifyRunBlocked:
			states = append(states, string(ci.RunBlocked))
		default:
			return allRunStates
		}
	}
	if states == nil {
		return allRunStates
	}
	return states
}

const wildcardHint = "a comparison has no wildcards; use startsWith, endsWith or matches"

var (
	shortRef = expr.Domain{
		Allows: func(name string) bool {
			return !strings.HasPrefix(name, "refs/") && !strings.ContainsAny(name, notInRef)
		},
		Hint: func(name string) string {
			if strings.HasPrefix(name, "refs/") {
				return "leave out refs/heads/ or refs/tags/, or use ref.full"
			}
			return wildcardHint
		},
	}
	pullNumber = expr.Domain{
		Allows: func(number string) bool { return number != "0" && strings.Trim(number, "0123456789") == "" },
		Hint:   func(string) string { return `without a pull request, it is ""` },
	}
	fullRef = expr.Domain{
		Prefix: "refs/", Allows: func(name string) bool { return !strings.ContainsAny(name, notInRef) },
		Hint: func(name string) string {
			if strings.ContainsAny(name, notInRef) {
				return wildcardHint
			}
			return "it starts with refs/, as in refs/heads/main"
		},
	}
)

// notInRef are characters that git refuses in the name of a ref.
const notInRef = `*?[\^~: `

// occasion is an event that can start the workflow, with what it implies for the ref. A name that
// refs lacks can be anything.
type occasion struct {
	event string
	refs  map[string]expr.Domain
}

// occasions returns the events under on.
func (p *parser) occasions() []occasion {
	on := p.w.On
	if on == nil || p.triggered != nil {
		return p.triggered
	}
	empty := expr.Domain{Values: []string{""}}
	add := func(event ci.TriggerEvent, named, unnamed, prefix string, filter ci.Filter) {
		if !p.affordPatterns(compileWork, filter...) {
			filter = nil
		}
		match := glob.NewFilter(glob.Refs, filter).Match
		name := expr.Domain{Values: glob.Literals(filter), Allows: func(name string) bool { return name != "" && match(name) }}
		full := expr.Domain{Prefix: prefix, Allows: func(ref string) bool { return name.Allows(strings.TrimPrefix(ref, prefix)) }}
		refs := map[string]expr.Domain{named: name, "name": name, unnamed: empty, "full": full}
		p.triggered = append(p.triggered, occasion{string(event), refs})
	}
	if on.Push != nil {
		add(ci.OnPush, "branch", "tag", "refs/heads/", on.Push.Names)
	}
	if on.Tag != nil {
		add(ci.OnTag, "tag", "branch", "refs/tags/", on.Tag.Names)
	}
	if on.PullRequest != nil {
		p.triggered = append(p.triggered, occasion{string(ci.OnPullRequest), map[string]expr.Domain{"tag": empty}})
	}
	if len(on.Schedules) > 0 {
		add(ci.OnSchedule, "branch", "tag", "refs/heads/", nil)
	}
	if len(on.Workflows) > 0 {
		p.triggered = append(p.triggered, occasion{event: string(ci.OnWorkflow)})
	}
	return p.triggered
}

// againstTriggers warns of a condition that no event of the workflow makes true.
func (p *parser) againstTriggers(o *expr.Outline, u use, refs []expr.Ref) {
	satisfies := func(c occasion) bool {
		canBeTrue, _ := o.Outcomes(func(r expr.Ref) expr.Domain {
			if d, known := c.refs[r.Name]; known && r.Root == "ref" {
				return d
			} else if r.String() == "run.event" {
				return expr.Domain{Values: []string{c.event}}
			}
			return p.domain(u, r)
		})
		return canBeTrue
	}
	if slices.ContainsFunc(p.occasions(), satisfies) {
		return
	}
	requested := []occasion{{event: string(ci.OnPromotion)}}
	if p.w.Dispatch {
		requested = append(requested, occasion{event: string(ci.OnDispatch)}, occasion{event: string(ci.OnStep)})
	}
	// A condition that names the event or a parameter may well be meant for requested runs alone.
	deliberate := slices.ContainsFunc(refs, func(r expr.Ref) bool { return r.Root == "params" || r.String() == "run.event" })
	switch {
	case !slices.ContainsFunc(requested, satisfies):
		p.constantWarning(u, "add the event or the ref under on; the event of a pushed tag is tag",
			"%s is never true for the events that start this workflow", u.what)
	case p.w.On != nil && !deliberate:
		p.constantWarning(u, `add the branch or tag under on, or add run.event == "dispatch" if it is for manual runs`,
			"%s is never true for the branches and tags under on", u.what)
	}
}

// adviseMatrix checks the expressions of a step against all values of its matrix, before they are bound.
func (p *parser) adviseMatrix(m *mapping, x *matrix) {
	domains := map[string]expr.Domain{}
	for _, c := range x.rows {
		for name, v := range x.values(c) {
			name = strings.ReplaceAll(name, "-", "_")
			if v.Text == "" && v.Type == ci.ParamInteger {
				v.Text = "0"
			}
			if d := domains[name]; len(d.Values) <= maxDomain && !slices.Contains(d.Values, v.Text) {
				domains[name] = expr.Domain{Values: append(d.Values, v.Text)}
			}
		}
	}
	domain := func(r expr.Ref) expr.Domain {
		if d := domains[strings.ReplaceAll(r.Name, "-", "_")]; r.Root == expr.RootMatrix && len(d.Values) <= maxDomain {
			return d
		}
		return expr.Domain{}
	}
	if v := m.at("services"); v != nil {
		p.serviceIfs.mark(p, v)
	}
	env := expr.NewEnv(&ci.Workflow{})
	for _, key := range m.list {
		if slices.Contains(words(`matrix run command before after`), key) {
			continue
		}
		eachScalar(m.vals[key], func(n *yaml.Node) {
			u := use{kind: expr.Text, src: n.Value, node: n, what: key}
			if key == "if" || p.serviceIfs.nodes[n] {
				u.kind = expr.Condition
				u.src, u.off = expr.Unwrap(n.Value)
			}
			if !strings.Contains(u.src, expr.RootMatrix) {
				return
			}
			unbound := u
			unbound.what = expr.RootMatrix // lint sees the same text again if it names no value of the matrix
			for _, o := range p.outlines(env, unbound) {
				if p.doubts(o, u, domain) {
					p.doubted[[2]int{n.Line, n.Column}] = true
				}
			}
		})
	}
}

// eachScalar calls fn for the scalars below a node, except the keys of mappings.
func eachScalar(n *yaml.Node, fn func(*yaml.Node)) {
	if n == nil {
		return
	}
	if n = deref(n); n.Kind == yaml.ScalarNode {
		fn(n)
	}
	for i, c := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 1 {
			eachScalar(c, fn)
		}
	}
}

var comparesWithFailed = regexp.MustCompile(`run\.state\s*(==\s*|in\s*\[[^\]]*)["']failed["']`)

// adviseNotification warns of a condition that misses what its events report.
func (p *parser) adviseNotification(u use) {
	finished := slices.Contains(u.events, ci.NotifyRunFinished)
	switch {
	case finished && comparesWithFailed.MatchString(u.src) && !strings.Contains(u.src, string(ci.RunTimedOut)):
		p.warnf(u.node, codeComparison, `write run.state in ["failed", "timed_out", "expired"]`,
			"if: a run that times out has the state timed_out, not failed, so it sends no notification")
	case !finished && strings.Contains(u.src, expr.RunFixed):
		p.warnf(u.node, codeComparison, "add run.finished to events", "if: %s is true only in the event run.finished", expr.RunFixed)
	}
}
