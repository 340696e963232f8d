package actions

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/cron"
)

// The events that start a run.
const (
	eventPush        = "push"
	eventPullRequest = "pull_request"
	eventSchedule    = "schedule"
	eventDispatch    = "workflow_dispatch"
	eventCall        = "workflow_call"
	eventRelease     = "release"
	eventMergeGroup  = "merge_group"
)

const (
	maxPatterns  = 500
	maxSchedules = 50
)

// otherEvents are GitHub's events that never start a run.
var otherEvents = strings.Fields(`branch_protection_rule check_run check_suite create delete deployment deployment_status discussion
	discussion_comment fork gollum image_version issue_comment issues label milestone page_build project project_card
	project_column public pull_request_comment pull_request_review pull_request_review_comment registry_package repository_dispatch status
	watch workflow_run`)

var eventHints = map[string]string{
	"create":       "use push with branches or tags",
	"workflow_run": "call this workflow from the other one with uses",
}

// events reads on. Of a called file, only workflow_call counts.
func (c *compiler) events(f *sourceFile, n *yaml.Node, own bool) {
	var events []spec.Pair
	if n.Kind == yaml.MappingNode {
		events = c.Pairs(n, "on")
	} else {
		for _, item := range c.list(n, "on") {
			events = append(events, spec.Pair{Key: item})
		}
	}
	on, listed := &ci.Triggers{}, map[string]*yaml.Node{}
	for _, e := range events {
		name := c.text(e.Key, "an event")
		listed[name] = e.Value
		switch {
		case name == eventCall:
			f.callable = true
		case !own:
		case name == eventPush:
			c.push(on, e.Value)
		case name == eventPullRequest:
			on.PullRequest = c.pullRequest(e.Value)
		case name == eventSchedule:
			on.Schedules = c.schedules(e)
		case name == eventDispatch:
			c.w.Dispatch = true
		case name == eventRelease:
			c.w.Actions.ReleaseTypes = c.types(c.looseFields(e.Value, name, "types"), releaseTypes, releaseTypes)
		case name == eventMergeGroup:
			m := c.looseFields(e.Value, name, "types branches branches-ignore")
			if len(c.types(m, mergeGroupTypes, mergeGroupTypes)) > 0 {
				c.w.Actions.MergeGroup = &ci.RefTrigger{Names: c.filter(m, "branches")}
			}
		case name == "pull_request_target":
			c.Warnf(e.Key, CodeUnsupported, "use pull_request", "pull_request_target never starts a run: it would give a fork the secrets of the base")
		case slices.Contains(otherEvents, name):
			c.Warnf(e.Key, CodeUnsupported, eventHints[name], "the event %s never starts a run", name)
		default:
			known := append([]string{eventPush, eventPullRequest, eventSchedule, eventDispatch, eventCall, eventRelease, eventMergeGroup}, otherEvents...)
			c.Errorf(e.Key, codeValue, c.Suggest(name, known), "unknown event %s", brief(name))
		}
	}
	if !own {
		c.callInterface(f, listed[eventCall])
		return
	}
	if on.Push != nil || on.Tag != nil || on.PullRequest != nil || len(on.Schedules) > 0 {
		c.w.On = on
	}
	// A user's run has the first of these events that the file lists.
	c.w.Actions.Event = eventDispatch
	for _, name := range []string{eventCall, eventSchedule, eventPullRequest, eventPush, eventDispatch} {
		if _, ok := listed[name]; ok {
			c.w.Actions.Event = name
		}
	}
	if c.w.Dispatch {
		c.inputs(f, c.looseFields(listed[eventDispatch], eventDispatch, "inputs").at("inputs"), true)
	} else if c.w.Actions.Event == eventCall {
		c.inputs(f, c.fields(listed[eventCall], eventCall, "inputs outputs secrets").at("inputs"), true)
	}
}

func (c *compiler) push(on *ci.Triggers, n *yaml.Node) {
	m := c.looseFields(n, "push", "branches branches-ignore tags tags-ignore paths paths-ignore")
	branches, tags := c.filter(m, "branches"), c.filter(m, "tags")
	// A filter for only one kind of ref turns the other kind off.
	if branches != nil || tags == nil {
		on.Push = &ci.RefTrigger{Names: branches, Paths: c.filter(m, "paths")}
	}
	if tags != nil || branches == nil {
		on.Tag = &ci.RefTrigger{Names: tags}
	}
}

func (c *compiler) pullRequest(n *yaml.Node) *ci.PullRequestTrigger {
	m := c.looseFields(n, "pull_request", "types branches branches-ignore paths paths-ignore")
	on := &ci.PullRequestTrigger{Branches: c.filter(m, "branches"), Paths: c.filter(m, "paths")}
	on.Actions = c.types(m, pullRequestTypes, pullRequestTypes[:3])
	if len(on.Actions) == 0 {
		return nil
	}
	return on
}

// The activity types that start runs.
var (
	pullRequestTypes = strings.Fields(`opened synchronize reopened ready_for_review closed edited labeled unlabeled converted_to_draft
		assigned unassigned review_requested review_request_removed milestoned demilestoned locked unlocked
		auto_merge_enabled auto_merge_disabled`)
	releaseTypes    = strings.Fields("published created released prereleased edited")
	mergeGroupTypes = []string{"checks_requested"}
)

// types reads the activity types of an event.
func (c *compiler) types(m fields, supported, defaults []string) (types []string) {
	items := c.list(m.at("types"), "types")
	if len(items) == 0 {
		return slices.Clone(defaults)
	}
	for _, item := range items {
		name := c.text(item, "a type")
		if slices.Contains(supported, name) {
			types = append(types, name)
		} else {
			c.Warnf(item, CodeUnsupported, c.Suggest(name, supported), "the type %s never starts a run", brief(name))
		}
	}
	return types
}

// filter reads KEY or KEY-ignore. The patterns keep GitHub's syntax.
func (c *compiler) filter(m fields, key string) (f ci.Filter) {
	include, ignore := c.list(m.at(key), key), c.list(m.at(key+"-ignore"), key+"-ignore")
	if len(include) > 0 && len(ignore) > 0 {
		c.Errorf(m[key+"-ignore"].Key, codeValue, "write !PATTERN under "+key, "%s and %[1]s-ignore cannot be used together", key)
	}
	if len(ignore) > 0 {
		f = ci.Filter{"**"}
	}
	for i, item := range slices.Concat(include, ignore) {
		pattern := c.text(item, "a pattern")
		if i == maxPatterns || len(pattern) > spec.MaxName {
			c.Errorf(item, codeLimit, "", "a filter has at most %d patterns of %d bytes", maxPatterns, spec.MaxName)
			break
		}
		if len(ignore) > 0 {
			pattern = strings.TrimPrefix("!"+pattern, "!!")
		}
		if pattern != "" && pattern != "!" {
			f = append(f, pattern)
		}
	}
	return f
}

func (c *compiler) schedules(e spec.Pair) (all []ci.Schedule) {
	items := c.list(e.Value, "schedule")
	if len(items) == 0 || len(items) > maxSchedules {
		c.Errorf(e.Key, codeValue, `as in - cron: "0 3 * * *"`, "schedule needs a list of 1 to %d entries", maxSchedules)
		return nil
	}
	for i, item := range items {
		m := c.fields(item, "a schedule", "cron timezone")
		s := ci.Schedule{Name: "schedule-" + strconv.Itoa(i+1), Cron: c.text(m.at("cron"), "cron"), Timezone: c.text(m.at("timezone"), "timezone")}
		if _, err := cron.Zone(s.Timezone); err != nil {
			c.Errorf(m.at("timezone"), codeValue, "as in UTC or Europe/Berlin", "timezone: %v", err)
		}
		if _, err := cron.Parse(s.Cron, time.UTC, ""); err != nil {
			c.Errorf(cmp.Or(m.at("cron"), item), codeValue, `as in "0 3 * * 1-5"`, "cron: %v", err)
		}
		all = append(all, s)
	}
	return all
}

// callInterface reads the inputs, secrets and outputs of a called file.
func (c *compiler) callInterface(f *sourceFile, n *yaml.Node) {
	m := c.fields(n, eventCall, "inputs outputs secrets")
	c.inputs(f, m.at("inputs"), false)
	f.secrets = map[string]bool{}
	for _, pair := range c.pairs(m.at("secrets"), "secrets") {
		f.secrets[strings.ToUpper(pair.Key.Value)] = c.flag(c.fields(pair.Value, "a secret", "description required"), "required")
	}
	for _, pair := range c.pairs(m.at("outputs"), "outputs") {
		if f.Outputs == nil {
			f.Outputs = map[string]string{}
		}
		value := c.fields(pair.Value, "an output", "description value").at("value")
		if value == nil {
			c.Errorf(pair.Key, codeMissing, "", "the output %s has no value", brief(pair.Key.Value))
		}
		f.Outputs[pair.Key.Value] = c.template(value, "value", "on.workflow_call.outputs.<output_id>.value")
	}
}

func (c *compiler) flag(m fields, key string) bool {
	n := m.at(key)
	text := strings.ToLower(c.text(n, key))
	if text != "" && text != "true" && text != "false" {
		c.Errorf(n, codeType, "", "%s must be true or false", key)
	}
	return text == "true"
}

const numberOrEmpty = `^([-+]?(\.\d+|\d+\.?\d*)([eE][-+]?\d+)?)?$`

var inputName = lazyregexp.New(`^[\w][\w .-]{0,99}$`)

// inputs reads the inputs of a file. Those of the workflow's own file also become its parameters.
func (c *compiler) inputs(f *sourceFile, n *yaml.Node, own bool) {
	for i, pair := range c.pairs(n, "inputs") {
		if i == spec.MaxParams || !inputName.MatchString(pair.Key.Value) {
			c.Errorf(pair.Key, codeValue, "", "a workflow has at most %d inputs, named with letters, digits, - and _", spec.MaxParams)
			return
		}
		m := c.fields(pair.Value, "an input", "description required default type options")
		input := ci.ActionsInput{Name: pair.Key.Value, Type: ci.ParamString, Required: c.flag(m, "required")}
		input.Default = c.template(m.at("default"), "default", "on.workflow_call.inputs.<inputs_id>.default")
		param := ci.Param{Name: input.Name, Type: ci.ParamString, Description: ci.Cut(c.text(m.at("description"), "description"), spec.MaxDescription)}
		switch kind := c.text(m.at("type"), "type"); kind {
		case "", "string":
		case "environment":
			input.Type = typeEnvironment
		case "boolean":
			input.Type, param.Type = ci.ParamBoolean, ci.ParamBoolean
		case "number":
			input.Type = ci.ParamNumber
			param.Pattern = numberOrEmpty // the parameter stays a string, which may be empty
		case "choice":
			for _, option := range c.list(m.at("options"), "options") {
				param.Type, param.Options = ci.ParamChoice, append(param.Options, c.template(option, "an option", "concurrency"))
			}
			if len(param.Options) == 0 {
				c.Errorf(pair.Key, codeMissing, "", "the choice %s has no options", input.Name)
			} else if !slices.Contains(param.Options, input.Default) {
				input.Default = param.Options[0]
			}
		default:
			c.Errorf(m.at("type"), codeValue, "write string, boolean, number, choice or environment", "unknown type %s", brief(kind))
		}
		if own && hasExpression(input.Default) {
			c.Warnf(m.at("default"), CodeUnsupported, "", "a run that a user starts does not evaluate this default")
			input.Default = ""
		}
		value, err := typed(input, input.Default)
		if err != nil && !hasExpression(input.Default) {
			c.Errorf(m.at("default"), codeType, "", "the default of %v", err)
		}
		if param.Default = new(input.Default); input.Type == ci.ParamBoolean {
			param.Default = new(actionsexpr.Text(value))
		}
		if f.Inputs = append(f.Inputs, input); own {
			c.w.Params = append(c.w.Params, param)
		}
	}
}
