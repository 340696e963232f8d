package spec

import (
	"regexp"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// workflow reads the whole file into p.w.
func (p *parser) workflow(root *yaml.Node) {
	m := p.mapping(root, workflowKeys)
	if m == nil {
		return
	}
	if v := m.at("version"); v != nil {
		if n, ok := p.integer(v, "version", 0, 1<<30); ok && n != 1 {
			p.errorf(v, codeValue, "", "this is version 1 of the format; %d is unknown", n)
		}
	}
	if v := m.at("name"); v != nil {
		if s, ok := p.brief(v, "name", MaxName); ok {
			p.w.Name = s
		}
	}
	if v := m.at("description"); v != nil {
		p.w.Description, _ = p.brief(v, "description", MaxDescription)
	}
	if v := m.at("params"); v != nil {
		p.params(v)
	}
	if v := m.at("environments"); v != nil {
		p.environments(v)
	}
	if v := m.at("on"); v != nil {
		p.on(v)
	}
	if v := m.at("concurrency"); v != nil {
		p.concurrency(v)
	}
	if v := m.at("env"); v != nil {
		p.w.Env = p.env(v, use{step: noStep})
	}
	if v := m.at("timeout"); v != nil {
		p.w.Timeout, _ = p.duration(v, "timeout")
	}
	if v := m.at("queue_timeout"); v != nil {
		p.w.QueueTimeout, _ = p.duration(v, "queue_timeout")
	}
	if v := m.at("fail_fast"); v != nil {
		p.w.FailFast, _ = p.boolean(v, "fail_fast")
	}
	p.toolCache = readToolCache(p, m, nil)
	if v := m.at("skip_if_passed"); v != nil {
		p.skipIfPassed, _ = p.boolean(v, "skip_if_passed")
	}
	p.defaults = baseStep()
	p.defaults.Timeout = max(p.defaults.Timeout, p.w.Timeout) // a long run may consist of one step
	if v := m.at("checkout"); v != nil {
		p.checkout(v, &p.defaults.Checkout)
	}
	readWorkspace(p, m, &p.defaults)
	p.credentials(m, &p.defaults)
	p.stepServices(m, &p.defaults, noStep)
	p.ordering(m, &p.defaults)
	if v := m.at("defaults"); v != nil {
		p.stepDefaults(v)
	}
	p.library(m)
	p.allSteps(m)
	checkSkipIfPassed(p, m)
	checkToolCache(p, m)
	checkIncrementalPaths(p, m)
	if v := m.at("notify"); v != nil {
		p.notify(v)
	}
	p.lint()
}

// baseStep returns the built-in defaults of a step.
func baseStep() ci.Step {
	return ci.Step{
		Pull: ci.PullIfNotPresent, Queue: "default",
		Timeout: defaultTimeout, CancelSignal: "SIGTERM", CancelGrace: defaultGrace, Retry: defaultRetry(),
		Docker: ci.DockerNone, Network: ci.NetworkBridge, Completion: ci.CompletionAuto, Checkout: ci.Checkout{Path: "."}, S3: true,
	}
}

// allSteps reads steps and finally, then settles who waits for whom.
func (p *parser) allSteps(m *mapping) {
	n := m.at("steps")
	if n == nil {
		if m.keys["steps"] == nil && m.has("templates") {
			p.errorf(m.node, codeMissing, "keep files of templates in a subdirectory, such as .slipway/lib", "the workflow has no steps")
		} else if m.keys["steps"] == nil {
			p.errorf(m.node, codeMissing, "add steps: with one step that has run: and image:", "the workflow has no steps")
		}
	} else if items, ok := p.items(n, "steps"); ok {
		if len(items) == 0 {
			p.errorf(n, codeValue, "", "the workflow has no steps")
		}
		p.stepList(items, false)
	} else {
		p.foreignJobs(n)
	}
	if n := m.at("finally"); n != nil {
		if items, ok := p.items(n, "finally"); ok {
			p.stepList(items, true)
		}
	}
	p.graph()
}

func (p *parser) stepList(items []*yaml.Node, finally bool) {
	for i, n := range items {
		if i == MaxSteps || len(p.steps) >= MaxSteps { // what is no step counts too
			p.errorf(n, codeLimit, "", "more than %d steps", MaxSteps)
			return
		}
		p.expand(n, i+1, finally)
	}
}

var envName = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// env reads environment variables. u says where they stand.
func (p *parser) env(n *yaml.Node, u use) map[string]string { return p.envNamed(n, u, shellNames) }

func (p *parser) envNamed(n *yaml.Node, u use, names nameRule) map[string]string {
	m := p.variables(n)
	if m == nil {
		return nil
	}
	u.kind = expr.Text
	out := make(map[string]string, len(m.list))
	total := 0
	for _, name := range m.list {
		if !p.variableName(m.keys[name], name, names) {
			continue
		}
		v := m.vals[name]
		if isNull(v) {
			p.errorf(m.keys[name], codeType, `write "" for an empty one`, "the variable %s has no value", name)
			continue
		}
		s, ok := p.template(v, name, u)
		if !ok {
			continue
		}
		p.literalVariables(v, name, s)
		if len(s) >= expr.MaxResult {
			p.errorf(v, codeLimit, "put it into a file", "the variable %s has more than %d KiB", name, expr.MaxResult>>10)
		}
		total += len(name) + len(s) + 2
		out[name] = s
	}
	if total > MaxEnv {
		p.errorf(n, codeLimit, "put it into files", "the environment has more than %d KiB", MaxEnv>>10)
	}
	return out
}

// checkout reads false, true or a mapping over what c holds.
func (p *parser) checkout(n *yaml.Node, c *ci.Checkout) {
	if n.Kind == yaml.ScalarNode {
		if b, ok := p.boolean(n, "checkout"); ok {
			c.Disabled = !b
		}
		return
	}
	m := p.mapping(n, checkoutKeys)
	if m == nil {
		return
	}
	c.Disabled = false
	if v := m.at("depth"); v != nil {
		c.Depth, _ = p.integer(v, "depth", 0, 1<<30)
	}
	if v := m.at("submodules"); v != nil {
		c.Submodules = p.submodules(v)
	}
	if v := m.at("lfs"); v != nil {
		c.LFS, _ = p.boolean(v, "lfs")
		c.NoLFS = !c.LFS
	}
	if v := m.at("path"); v != nil {
		if s, ok := p.text(v, "path"); ok {
			if msg := outside(s, false); msg != "" {
				p.errorf(v, codeValue, "", "checkout path %s", msg)
			}
			c.Path = s
		}
	}
}
