package actions

import (
	"cmp"
	"encoding/json"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// stepReader reads the steps of one job.
type stepReader struct {
	*compiler
	source *sourceFile
	job    *ci.ActionsJob
	// ids has the ids so far in lower case, with true for a step that runs in the background.
	ids   map[string]bool
	count int
}

func (c *compiler) steps(f *sourceFile, job *ci.ActionsJob, n *yaml.Node) json.RawMessage {
	r := &stepReader{compiler: c, source: f, job: job, ids: map[string]bool{}}
	steps := r.sequence(n, false)
	if len(steps) == 0 || r.count > maxJobSteps {
		c.Errorf(cmp.Or(n, c.jobs[job]), codeMissing, "", "job %s needs 1 to %d steps", brief(job.ID), maxJobSteps)
	}
	return raw(steps)
}

func raw(v any) json.RawMessage { return json.RawMessage(encode(v)) }

func (r *stepReader) sequence(n *yaml.Node, inGroup bool) (steps []rawObject) {
	if n == nil {
		return nil
	}
	items := r.Items(n, "steps")
	r.count += len(items)
	if r.count > maxJobSteps {
		return nil
	}
	for _, item := range items {
		kind := r.controlKey(item)
		switch {
		case kind == "":
			steps = append(steps, r.work(item, inGroup))
		case inGroup:
			r.Errorf(item, codeValue, "put it after the group", "a parallel group cannot contain %s", kind)
		case kind == "parallel":
			steps = append(steps, r.group(item))
		default:
			steps = append(steps, r.control(item, kind))
		}
	}
	return steps
}

// controlKey returns the key by which a step starts, awaits or cancels other steps, or "".
func (r *stepReader) controlKey(n *yaml.Node) string {
	for _, key := range []string{"parallel", "wait", "wait-all", "cancel"} {
		if r.hasKey(n, key) {
			return key
		}
	}
	return ""
}

// work reads a step with run or uses.
func (r *stepReader) work(n *yaml.Node, inGroup bool) rawObject {
	m := r.fields(n, "a step", StepKeys+" background")
	if (m.at("run") == nil) == (m.at("uses") == nil) {
		r.Errorf(n, codeMissing, "", "a step needs either run or uses")
	}
	r.shell(m.at("shell"))
	r.action(m)
	r.checkLocked(r.source, m.at("uses"))
	r.advise(m)
	if uses := m.at("uses"); uses != nil && strings.HasPrefix(strings.TrimSpace(uses.Value), SelfPrefix) {
		feature := FeatureRunActions
		if r.source.ref.Repo != "" {
			feature = featureCalledActions
		}
		addFeature(r.job, feature)
	}
	background := r.flag(m, "background") || inGroup
	delete(m, "background")
	step := r.common(m, background)
	if background {
		step["background"] = raw(true)
		addFeature(r.job, featureBackground)
	}
	return step
}

// common records a step's id, and returns the keys in m.
func (r *stepReader) common(m fields, background bool) rawObject {
	id := strings.ToLower(r.text(m.at("id"), "id"))
	if _, taken := r.ids[id]; taken {
		r.Errorf(m.at("id"), codeDuplicate, "", "two steps of the job have the id %s", brief(id))
	}
	if id != "" {
		r.ids[id] = background
	}
	step := rawObject{}
	for name, pair := range m {
		switch name {
		case "if":
			step[name] = raw(r.condition(pair.Value, "jobs.<job_id>.steps.if"))
		case "with", "env":
			step[name] = r.variables(pair.Value, name, inJob)
		case "continue-on-error":
			step[name] = raw(r.boolean(m, name, inJob))
		default:
			step[name] = raw(r.template(pair.Value, name, inJob))
		}
	}
	return step
}

func (r *stepReader) group(n *yaml.Node) rawObject {
	steps := r.sequence(r.fields(n, "a parallel group", "parallel").at("parallel"), true)
	if len(steps) == 0 {
		r.Errorf(n, codeMissing, "", "parallel needs a list of steps with run or uses")
	}
	return rawObject{"parallel": raw(steps)}
}

// control reads a step with wait, wait-all or cancel.
func (r *stepReader) control(n *yaml.Node, kind string) rawObject {
	addFeature(r.job, featureBackground)
	m := r.fields(n, "a step with "+kind, "id name continue-on-error "+kind)
	target := m.at(kind)
	var value any
	switch {
	case kind == "wait-all":
		value = true
		if target != nil && !r.flag(m, kind) {
			r.Errorf(target, codeValue, "remove the step", "wait-all must be true or have no value")
		}
	case len(r.list(target, kind)) == 0:
		r.Errorf(n, codeMissing, "", "%s needs the id of a background step", kind)
	case kind == "cancel":
		value = r.target(target, kind)
	default:
		var ids []string
		for _, item := range r.list(target, kind) {
			ids = append(ids, r.target(item, kind))
		}
		value = ids
	}
	delete(m, kind)
	step := r.common(m, false)
	step[kind] = raw(value)
	return step
}

func (r *stepReader) target(n *yaml.Node, kind string) string {
	id := r.text(n, kind)
	background, known := r.ids[strings.ToLower(id)]
	if !known {
		r.Errorf(n, codeUnknownJob, "", "no earlier step of the job has the id %q", brief(id))
	} else if !background {
		r.Warnf(n, codeValue, "give that step background: true", "%s has no effect, because step %s has already finished", kind, brief(id))
	}
	return id
}
