package spec

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// The limits of on.
const (
	MaxPatterns = 100 // globs of one filter
	MaxTriggers = 10  // entries of schedule, and of workflow
	maxPattern  = 256 // bytes
	// maxAlternatives bounds what the braces of one glob expand to; matching tries them all.
	maxAlternatives = 64
)

var (
	onKeys = keySet{
		what: "on", known: words(`push pull_request tag schedule workflow dispatch workflow_dispatch environment`),
		bare: words(`push pull_request tag dispatch workflow_dispatch`),
	}
	pushKeys        = keySet{what: "push", known: words(`branches branches-ignore tags tags-ignore paths paths-ignore environment`)}
	tagKeys         = keySet{what: "tag", known: words(`patterns environment`)}
	pullRequestKeys = keySet{what: "pull_request", known: words(`types branches branches-ignore paths paths-ignore forks environment`)}
	filterKeys      = keySet{what: "a filter", known: words(`include exclude`)}
	scheduleKeys    = keySet{what: "a schedule", known: words(`name cron timezone params environment`)}
	concurrencyKeys = keySet{what: "concurrency", known: words(`group limit on_conflict cancel-in-progress`)}
)

// on reads the triggers: one event, a list of events, or a mapping of events to their
// filters. The parameters must have been read.
func (p *parser) on(n *yaml.Node) {
	var on ci.Triggers
	if n.Kind == yaml.MappingNode {
		m := p.mapping(n, onKeys)
		p.onEnvironment = p.triggerEnvironment(n)
		for _, event := range m.list {
			p.event(&on, event, m.keys[event], m.vals[event])
		}
	} else {
		p.texts(n, "on", func(n *yaml.Node, what string) (string, bool) {
			event, ok := p.oneOf(n, what, onKeys.known...)
			if ok && !slices.Contains(onKeys.bare, event) {
				p.errorf(n, codeType, "write on: { "+event+": ... }", "%s needs a value", event)
			} else if ok {
				p.event(&on, event, n, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"})
			}
			return event, ok
		})
	}
	if on.Push != nil || on.Tag != nil || on.PullRequest != nil || len(on.Schedules)+len(on.Workflows) > 0 {
		p.w.On = &on
	} else if p.onEnvironment != "" {
		p.errorf(n, codeValue, "`slipway run --environment` chooses one for a manual run", "on.environment applies only to events, and on lists none")
	}
}

func (p *parser) event(on *ci.Triggers, event string, key, n *yaml.Node) {
	events, tag := []ci.TriggerEvent{ci.TriggerEvent(event)}, on.Tag
	switch event {
	case "environment":
		return
	case "dispatch":
		if !isNull(n) {
			p.w.Dispatch, _ = p.boolean(n, event)
		}
		return
	case "workflow_dispatch":
		if !isNull(n) && (n.Kind != yaml.MappingNode || len(n.Content) > 0) {
			p.errorf(n, codeType, "declare inputs as params at the top of the file", "workflow_dispatch takes no value")
		}
		return
	case "schedule":
		on.Schedules = p.schedules(n)
		return
	case "workflow":
		on.Workflows = p.upstreams(n)
	case "push":
		if p.push(on, n); on.Tag != tag {
			events = append(events, ci.OnTag)
		}
	case "tag":
		if m, enabled := p.eventFilters(n, tagKeys, "patterns"); enabled {
			p.setTag(on, key, p.filter(m, "patterns"))
		}
	case "pull_request":
		on.PullRequest = p.pullRequest(n)
	}
	if n.ShortTag() != "!!bool" || strings.EqualFold(n.Value, "true") {
		p.triggerParams(key, event, p.eventEnvironment(on, n, events...))
	}
}

// eventFilters reads the value of an event: nothing, a boolean, a mapping, or globs
// that stand for the mapping's key short.
func (p *parser) eventFilters(n *yaml.Node, keys keySet, short string) (m *mapping, enabled bool) {
	switch {
	case isNull(n):
		return nil, true
	case n.Kind == yaml.MappingNode:
		return p.mapping(n, keys), true
	case n.ShortTag() == "!!bool":
		enabled, _ = p.boolean(n, keys.what)
		return nil, enabled
	default:
		return &mapping{vals: map[string]*yaml.Node{short: n}}, true
	}
}

// push follows GitHub Actions: a tag filter without a branch filter selects tags only.
func (p *parser) push(on *ci.Triggers, n *yaml.Node) {
	m, enabled := p.eventFilters(n, pushKeys, "branches")
	if !enabled {
		return
	}
	branches, tags, paths := p.filter(m, "branches"), p.filter(m, "tags"), p.filter(m, "paths")
	if tags != nil {
		p.setTag(on, n, tags)
	}
	if tags == nil || branches != nil {
		on.Push = &ci.RefTrigger{Names: branches, Paths: paths}
	} else if paths != nil {
		p.errorf(n, codeValue, "add branches, or remove the path filter", "a path filter does not apply to tags")
	}
}

func (p *parser) setTag(on *ci.Triggers, at *yaml.Node, names ci.Filter) {
	if on.Tag != nil {
		p.errorf(at, codeDuplicate, "keep one of them", "both on.tag and on.push.tags select tags")
	}
	on.Tag = &ci.RefTrigger{Names: names}
}

func (p *parser) pullRequest(n *yaml.Node) *ci.PullRequestTrigger {
	m, enabled := p.eventFilters(n, pullRequestKeys, "branches")
	if !enabled {
		return nil
	}
	t := &ci.PullRequestTrigger{
		Actions:  []string{ci.ActionOpened, ci.ActionSynchronize, ci.ActionReopened},
		Branches: p.filter(m, "branches"), Paths: p.filter(m, "paths"),
	}
	if v := m.at("types"); v != nil {
		t.Actions = p.nonEmpty(v, "types", func(n *yaml.Node, what string) (string, bool) {
			if slices.Contains(words(`labeled unlabeled closed edited`), n.Value) {
				p.errorf(n, codeLater, "", "%s is not available yet", n.Value)
				return "", false
			}
			return p.oneOf(n, what, ci.ActionOpened, ci.ActionSynchronize, ci.ActionReopened, ci.ActionReadyForReview)
		})
	}
	if v := m.at("forks"); v != nil && v.Value == "run" {
		p.errorf(v, codeValue, "use approve or never", "forks cannot be run: a maintainer must approve each commit of a fork")
	} else if v != nil {
		forks, _ := p.oneOf(v, "forks", "approve", "never")
		t.NoForks = forks == "never"
	}
	return t
}

// nonEmpty is texts for a list that would silently match nothing if it were empty.
func (p *parser) nonEmpty(n *yaml.Node, what string, read func(*yaml.Node, string) (string, bool)) []string {
	if n.Kind == yaml.SequenceNode && len(n.Content) == 0 {
		p.errorf(n, codeValue, "add an entry or remove the key", "%s is empty", what)
	}
	return p.texts(n, what, read)
}

// entries reads a list of at most MaxTriggers entries, or a single one.
func (p *parser) entries(n *yaml.Node, what string) []*yaml.Node {
	if n.Kind != yaml.SequenceNode {
		return []*yaml.Node{n}
	}
	items, _ := p.items(n, what)
	if len(items) > MaxTriggers {
		p.errorf(items[MaxTriggers], codeLimit, "", "%s has more than %d entries", what, MaxTriggers)
		return nil
	}
	return items
}

// entry reads a mapping that must have the key main. A scalar is that key's value.
func (p *parser) entry(n *yaml.Node, keys keySet, main string) *mapping {
	if n.Kind == yaml.ScalarNode {
		return &mapping{vals: map[string]*yaml.Node{main: n}}
	}
	m := p.mapping(n, keys)
	if m != nil && m.keys[main] == nil {
		p.errorf(n, codeMissing, "", "%s needs %s", keys.what, main)
	}
	if !m.has(main) {
		return nil
	}
	return m
}

func (p *parser) schedules(n *yaml.Node) (all []ci.Schedule) {
	for i, item := range p.entries(n, "schedule") {
		m := p.entry(item, scheduleKeys, "cron")
		if m == nil {
			continue
		}
		s := ci.Schedule{Name: "schedule-" + strconv.Itoa(i+1)}
		if v := m.at("name"); v != nil {
			s.Name, _ = p.brief(v, "name", MaxName)
		}
		if slices.ContainsFunc(all, func(o ci.Schedule) bool { return o.Name == s.Name }) {
			p.errorf(item, codeDuplicate, "", "two schedules are named %s", short(s.Name))
		}
		if v := m.at("timezone"); v != nil {
			s.Timezone, _ = p.brief(v, "timezone", MaxName)
			if _, err := cron.Zone(s.Timezone); err != nil {
				p.errorf(v, codeValue, "as in UTC or Europe/Berlin", "timezone: %s", err)
			}
		}
		var ok bool
		if s.Cron, ok = p.text(m.at("cron"), "cron"); ok {
			s.Cron = cron.Normalize(s.Cron)
			if _, err := cron.Parse(s.Cron, time.UTC, ""); err != nil {
				p.errorf(m.at("cron"), codeValue, `as in "H 3 * * 1-5"`, "cron: %s", err)
			}
		}
		if v := m.at("params"); v != nil {
			s.Params = p.paramValues(v)
		}
		s.Environment = p.triggerEnvironment(item)
		params, _ := EnvironmentParams(p.w, s.Environment, s.Params) // triggerEnvironment has reported it
		p.triggerParams(cmp.Or(m.at("params"), item), "schedule", params)
		all = append(all, s)
	}
	return all
}

func (p *parser) paramValues(n *yaml.Node) map[string]string {
	m, values := p.pairs(n, "params"), map[string]string{}
	if m == nil {
		return nil
	}
	for _, name := range m.list {
		if v := m.vals[name]; v.Kind != yaml.ScalarNode || isNull(v) {
			p.errorf(v, codeType, "", "the parameter %s must be a value, not %s", short(name), kindName(v))
		} else {
			values[name] = v.Value
		}
	}
	return values
}

// triggerParams checks the parameters of an event. No user is there to supply a missing one.
func (p *parser) triggerParams(at *yaml.Node, event string, given map[string]string) {
	for i := range p.w.Params {
		param := &p.w.Params[i]
		if text, ok := given[param.Name]; ok {
			if _, err := canonical(param, text); err != nil {
				p.errorf(at, codeValue, "", "parameter %s: %s", param.Name, err)
			}
		} else if param.Default == nil {
			p.errorf(at, codeMissing, "give the parameter a default", "%s cannot start a run without a value for the parameter %s", event, param.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if !slices.ContainsFunc(p.w.Params, func(param ci.Param) bool { return param.Name == name }) {
			p.errorf(at, codeValue, "", "the workflow has no parameter %s", short(name))
		}
	}
}

// concurrency reads a group's name, or a mapping.
func (p *parser) concurrency(n *yaml.Node) {
	m := p.entry(n, concurrencyKeys, "group")
	if m == nil {
		return
	}
	c := &ci.Concurrency{Limit: 1, OnConflict: ci.ConflictQueue}
	var ok bool
	c.Group, ok = p.template(m.at("group"), "group", use{kind: expr.Text, step: noStep})
	if ok && strings.TrimSpace(c.Group) == "" {
		p.errorf(m.at("group"), codeValue, "", "group is empty")
	} else if strings.HasPrefix(c.Group, "org:") {
		p.errorf(m.at("group"), codeLater, "a group belongs to one tenant", "an org: group is not available yet")
	}
	if v := m.at("limit"); v != nil {
		c.Limit, _ = p.integer(v, "limit", 1, 1000)
	}
	if v := m.at("on_conflict"); v != nil {
		policy, _ := p.oneOf(v, "on_conflict", "queue", "cancel_queued", "cancel_running", "reject")
		c.OnConflict = ci.OnConflict(policy)
	}
	if v := m.at("cancel-in-progress"); v != nil && m.has("on_conflict") {
		p.errorf(v, codeDuplicate, "keep on_conflict", "cancel-in-progress and on_conflict set the same policy")
	} else if v != nil {
		if cancel, _ := p.boolean(v, "cancel-in-progress"); cancel {
			c.OnConflict = ci.ConflictCancelRunning
		}
	}
	p.w.Concurrency = c
}
