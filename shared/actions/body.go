package actions

import (
	"encoding/json"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file checks the part of a job that the runner executes.

const (
	maxJobSteps = 1000
	// StepKeys lists the keys of a step that a composite action can have too, separated by spaces.
	StepKeys = "id if name uses run working-directory shell with env continue-on-error timeout-minutes"
	// containerKeys are also those of a service.
	containerKeys = "image credentials env ports volumes options"
)

type rawObject = map[string]json.RawMessage

func (c *compiler) body(f *sourceFile, job *ci.ActionsJob, m fields) {
	body := rawObject{"steps": c.steps(f, job, m.at("steps"))}
	if n := m.at("env"); n != nil {
		body["env"] = c.variables(n, "env", "jobs.<job_id>.env")
	}
	if n := m.at("defaults"); n != nil {
		body["defaults"] = c.defaults(n)
	}
	if n := m.at("container"); n != nil {
		body["container"] = c.container(n, "container")
	}
	if n := m.at("services"); n != nil && hasExpression(n.Value) {
		body["services"] = c.json(n, inJob)
	} else if n != nil {
		services := rawObject{}
		for _, pair := range c.Pairs(n, "services") {
			services[pair.Key.Value] = c.container(pair.Value, "a service")
		}
		body["services"] = json.RawMessage(encode(services))
	}
	if n := m.at("outputs"); n != nil {
		for _, pair := range c.Pairs(n, "outputs") {
			if !outputName.MatchString(pair.Key.Value) {
				c.Errorf(pair.Key, codeValue, "use letters, digits, ., - and _", "%q is not a name for an output", brief(pair.Key.Value))
			}
			job.Outputs = append(job.Outputs, pair.Key.Value)
		}
		body["outputs"] = c.variables(n, "outputs", inJob)
	}
	if address := c.environment(job, m.at("environment")); address != "" {
		body["environment-url"] = json.RawMessage(encode(address))
	}
	job.Body = encode(body)
}

var outputName = lazyregexp.New(`^[\w.-]{1,100}$`)

// variables reads a mapping of names to text, or an expression that gives one.
func (c *compiler) variables(n *yaml.Node, what, key string) json.RawMessage {
	if n.Kind == yaml.ScalarNode && hasExpression(n.Value) {
		return c.json(n, key)
	}
	values := rawObject{}
	for _, pair := range c.Pairs(n, what) {
		if actionsexpr.IsInsert(pair.Key.Value) {
			values[pair.Key.Value] = c.json(pair.Value, key)
		} else {
			values[pair.Key.Value] = json.RawMessage(encode(c.template(pair.Value, "a value of "+what, key)))
		}
	}
	return json.RawMessage(encode(values))
}

func (c *compiler) defaults(n *yaml.Node) json.RawMessage {
	c.shell(c.fields(c.fields(n, "defaults", "run").at("run"), "defaults.run", "shell working-directory").at("shell"))
	return c.json(n, "jobs.<job_id>.defaults.run")
}

func (c *compiler) container(n *yaml.Node, what string) json.RawMessage {
	if n.Kind == yaml.ScalarNode {
		return c.json(n, inJob)
	}
	out := rawObject{}
	for name, pair := range c.fields(n, what, containerKeys+" command entrypoint") {
		switch {
		case (name == "command" || name == "entrypoint") && what != "a service":
			c.Errorf(pair.Key, CodeUnsupported, "start the container with docker run in a step", "%s is not supported in %s", name, what)
		case name == "env":
			out[name] = c.variables(pair.Value, name, inJob)
		default:
			out[name] = c.json(pair.Value, inJob)
		}
	}
	return json.RawMessage(encode(out))
}

func (c *compiler) shell(n *yaml.Node) {
	switch shell := c.text(n, "shell"); shell {
	case "", "bash", "sh", "python", "pwsh", "cmd", "powershell":
	default:
		if !strings.Contains(shell, "{0}") && !hasExpression(shell) {
			c.Errorf(n, codeValue, "a custom shell needs {0} for the script, as in perl {0}", "unknown shell %s", brief(shell))
		}
	}
}

var remoteAction = regexp.MustCompile(`^(?:https?://[^/\s]+/)?([\w.-]+/[\w.-]+)(/[^@\s]*)?@(\S+)$`)

// action checks the uses of a step.
func (c *compiler) action(m fields) {
	n := m.at("uses")
	if n == nil {
		if pair, ok := m["with"]; ok && m.at("run") != nil {
			c.Errorf(pair.Key, codeUnknownKey, "use env", "with belongs to a step with uses")
		}
		return
	}
	for _, key := range []string{"shell", "working-directory"} {
		if pair, ok := m[key]; ok {
			c.Errorf(pair.Key, codeUnknownKey, "", "%s belongs to a step with run", key)
		}
	}
	uses := strings.TrimSpace(c.text(n, "uses"))
	parts := remoteAction.FindStringSubmatch(uses)
	switch {
	case hasExpression(uses):
		c.Errorf(n, codeValue, "", "uses cannot have expressions")
	case strings.HasPrefix(uses, "./") || strings.HasPrefix(uses, "docker://"):
	case strings.HasPrefix(uses, SelfPrefix):
		_, ok := SelfPath(uses)
		if !ok {
			c.Errorf(n, codeValue, "write $/PATH, without a ref", "%q is not a directory of the repository", brief(uses))
		}
	case parts == nil:
		c.Errorf(n, codeValue, "write OWNER/REPO@REF, ./PATH, $/PATH or docker://IMAGE", "%q is not an action", brief(uses))
	}
}
