package actions

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	commonJobKeys = "name needs if permissions strategy concurrency cache-mode "
	callerKeys    = commonJobKeys + "uses with secrets"
	runnerKeys    = commonJobKeys + "runs-on environment timeout-minutes continue-on-error env defaults container services steps outputs " +
		"snapshot cancel-timeout-minutes"
)

var identifier = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_-]{0,99}$`)

// jobDefaults is what the jobs of a file take from its top level.
type jobDefaults struct {
	secrets     []string // that its env reads
	permissions map[string]string
	cacheMode   string
	// env and shell serve only the warnings.
	env   map[string]string
	shell string
}

func (c *compiler) jobList(f *sourceFile, n *yaml.Node, common jobDefaults, level int) {
	pairs := c.Pairs(n, "jobs")
	if len(pairs) == 0 || len(pairs) > spec.MaxSteps {
		c.Errorf(n, codeMissing, "", "a workflow needs 1 to %d jobs", spec.MaxSteps)
		return
	}
	ids := map[string]string{} // ids ignore case
	for _, pair := range pairs {
		id := pair.Key.Value
		if !identifier.MatchString(id) {
			c.Errorf(pair.Key, codeValue, "start with a letter or _, and use at most 100 letters, digits, - and _", "%q is not a job id", brief(id))
		} else if other, twice := ids[strings.ToLower(id)]; twice {
			c.Errorf(pair.Key, codeDuplicate, "", "the jobs %s and %s differ only in case", other, id)
		}
		ids[strings.ToLower(id)] = id
	}
	f.Jobs = make([]ci.ActionsJob, len(pairs))
	for i, pair := range pairs {
		job := &f.Jobs[i]
		job.ID, job.Line, c.jobs[job] = pair.Key.Value, c.Line(pair.Key), pair.Key
		c.lines[job] = jobLines{path.Base(f.Path), job.Line, c.Line(lastNode(pair.Value))}
		keys := runnerKeys
		if c.hasKey(pair.Value, "uses") {
			keys = callerKeys
		}
		m := c.fields(pair.Value, "job "+brief(job.ID), keys)
		c.needs(job, m.at("needs"), ids)
		job.Name = c.template(m.at("name"), "name", "jobs.<job_id>.name")
		job.If = c.condition(m.at("if"), "jobs.<job_id>.if")
		job.Concurrency = c.concurrency(m.at("concurrency"), "jobs.<job_id>.concurrency")
		if job.Permissions = c.permissions(m.at("permissions")); job.Permissions == nil {
			job.Permissions = common.permissions
		}
		job.CacheMode = cmp.Or(c.cacheMode(m.at("cache-mode")), common.cacheMode)
		combinations := c.strategy(job, m.at("strategy"))
		if m.at("uses") != nil {
			c.caller(f, job, m, level)
		} else {
			c.runnerJob(f, job, m, combinations, common)
		}
	}
	c.checkCycles(&f.ActionsFile)
}

func (c *compiler) needs(job *ci.ActionsJob, n *yaml.Node, ids map[string]string) {
	for _, item := range c.list(n, "needs") {
		name := c.text(item, "needs")
		if id, ok := ids[strings.ToLower(name)]; !ok {
			c.Errorf(item, codeUnknownJob, c.Suggest(name, slices.Sorted(maps.Values(ids))), "there is no job %s", brief(name))
		} else if !slices.Contains(job.Needs, id) {
			job.Needs = append(job.Needs, id)
		}
	}
}

func (c *compiler) checkCycles(f *ci.ActionsFile) {
	done := map[string]bool{}
	var visit func(job *ci.ActionsJob, chain []string)
	visit = func(job *ci.ActionsJob, chain []string) {
		if done[job.ID] {
			return
		}
		if i := slices.Index(chain, job.ID); i >= 0 {
			c.Errorf(c.jobs[job], codeCycle, "", "these jobs need each other: %s -> %s", brief(strings.Join(chain[i:], " -> ")), job.ID)
			return
		}
		for _, id := range job.Needs {
			visit(findJob(f, id), append(chain, job.ID))
		}
		done[job.ID] = true
	}
	for i := range f.Jobs {
		visit(&f.Jobs[i], nil)
	}
}

// strategy reads a job's strategy, and returns its combinations if they are known.
func (c *compiler) strategy(job *ci.ActionsJob, n *yaml.Node) frames {
	const key = "jobs.<job_id>.strategy"
	if n != nil && n.Kind == yaml.ScalarNode && hasExpression(n.Value) {
		job.Strategy = string(c.json(n, key))
		return nil
	}
	// The other keys mean nothing without a matrix.
	if m := c.fields(n, "strategy", "matrix fail-fast max-parallel"); m.at("matrix") != nil {
		job.Strategy, n = string(c.json(n, key)), m["matrix"].Key
	}
	if computed(job) || c.combinations > spec.MaxSteps {
		return nil
	}
	all, err := combinations(job, c.constants)
	if err != nil {
		c.Errorf(n, codeValue, "", "%v", err)
		c.combinations += MaxCombinations // an invalid matrix costs as much as a large one
	} else if c.combinations += len(all); c.combinations > spec.MaxSteps {
		c.Errorf(c.jobs[job], codeLimit, "", "%v", errTooManyJobs)
	}
	return all
}

func (c *compiler) concurrency(n *yaml.Node, key string) *ci.ActionsConcurrency {
	if n == nil {
		return nil
	} else if n.Kind == yaml.ScalarNode {
		return &ci.ActionsConcurrency{Group: c.template(n, "concurrency", key)}
	}
	m := c.fields(n, "concurrency", "group cancel-in-progress queue")
	if m.at("group") == nil {
		c.Errorf(n, codeMissing, "", "concurrency has no group")
	}
	if queue := c.text(m.at("queue"), "queue"); queue != "" && queue != "single" {
		c.Errorf(m.at("queue"), CodeUnsupported, "remove it", "queue: %s is not supported: a group keeps only its newest waiting job or run", brief(queue))
	}
	return &ci.ActionsConcurrency{Group: c.template(m.at("group"), "group", key), CancelInProgress: c.boolean(m, "cancel-in-progress", key)}
}

// boolean reads true, false or a template that gives one of them.
func (c *compiler) boolean(m fields, name, key string) string {
	template := c.template(m.at(name), name, key)
	if hasExpression(template) {
		return template
	}
	if _, err := newScope(nil).boolean(template, false); err != nil {
		c.Errorf(m.at(name), codeType, "", "%s: %v", name, err)
	}
	return template
}

var permissionScopes = strings.Fields(`actions artifact-metadata attestations checks code-quality contents deployments discussions id-token
	issues models packages pages pull-requests repository-projects security-events statuses vulnerability-alerts`)

func (c *compiler) permissions(n *yaml.Node) map[string]string {
	if n == nil {
		return nil
	}
	granted := map[string]string{}
	if n.Kind == yaml.ScalarNode {
		if n.Value != "read-all" && n.Value != "write-all" {
			c.Errorf(n, codeValue, "write read-all, write-all or a mapping of scopes", "unknown permissions %s", brief(n.Value))
		}
		for _, name := range permissionScopes {
			granted[name] = strings.TrimSuffix(n.Value, "-all")
		}
		return granted
	}
	// GitHub keeps adding scopes. An unknown one grants nothing, so it need not stop the workflow.
	for name, pair := range c.looseFields(n, "permissions", strings.Join(permissionScopes, " ")+" copilot-requests drives") {
		if !slices.Contains(permissionScopes, name) {
			c.Warnf(pair.Key, CodeUnsupported, "", "the permission %s has no effect: a job's token cannot reach that service", name)
		}
		if name == "security-events" && pair.Value.Value == "write" {
			c.Warnf(pair.Key, CodeUnsupported, "keep a SARIF file as an artifact", "security-events: write has no effect: a job's token cannot reach code scanning")
		}
		if level := c.text(pair.Value, name); level == "read" || level == "write" {
			granted[name] = level
		} else if level != "none" {
			c.Errorf(pair.Value, codeValue, "write read, write or none", "unknown permission %s", brief(level))
		}
	}
	return granted
}

// caller reads a job that calls a reusable workflow.
func (c *compiler) caller(f *sourceFile, job *ci.ActionsJob, m fields, level int) {
	job.Calls = c.called(f, m.at("uses"), level)
	called, known := c.files[job.Calls], job.Calls != 0
	job.With, job.Passes = map[string]string{}, map[string]string{}
	for _, pair := range c.pairs(m.at("with"), "with") {
		name, value := pair.Key.Value, c.template(pair.Value, "an input", "jobs.<job_id>.with.<with_id>")
		job.With[strings.ToLower(name)] = value
		i := slices.IndexFunc(called.Inputs, func(input ci.ActionsInput) bool { return strings.EqualFold(input.Name, name) })
		if known && i < 0 {
			c.Errorf(pair.Key, codeUnknownKey, "", "%s has no input %s", called.Path, brief(name))
		} else if known && !hasExpression(value) {
			if _, err := typed(called.Inputs[i], value); err != nil {
				c.Errorf(pair.Value, codeType, "", "%v", err)
			}
		}
	}
	if n := m.at("secrets"); n != nil && n.Kind == yaml.ScalarNode && n.Value == "inherit" {
		job.Inherit = true
	} else {
		for i, pair := range c.pairs(n, "secrets") {
			if i == maxNames {
				c.Errorf(pair.Key, codeLimit, "use secrets: inherit", "a job passes at most %d secrets", maxNames)
				break
			}
			name := strings.ToUpper(pair.Key.Value)
			job.Passes[name] = c.template(pair.Value, "a secret", "jobs.<job_id>.secrets.<secrets_id>")
			if _, declared := called.secrets[name]; known && !declared {
				c.Errorf(pair.Key, codeUnknownKey, "", "%s has no secret %s", called.Path, brief(pair.Key.Value))
			}
		}
	}
	if !known {
		return
	}
	for _, input := range called.Inputs {
		if _, given := job.With[strings.ToLower(input.Name)]; input.Required && !given {
			c.Errorf(m.at("uses"), codeMissing, "add it under with", "%s requires the input %s", called.Path, input.Name)
		}
	}
	for name, required := range called.secrets {
		if _, given := job.Passes[name]; required && !given && !job.Inherit {
			c.Errorf(m.at("uses"), codeMissing, "add it under secrets", "%s requires the secret %s", called.Path, brief(name))
		}
	}
}

// runnerJob reads a job that has steps.
func (c *compiler) runnerJob(f *sourceFile, job *ci.ActionsJob, m fields, combinations frames, common jobDefaults) {
	c.machine = c.newMachine(job, m, common)
	if m.at("runs-on") == nil {
		c.Errorf(c.jobs[job], codeMissing, "as in runs-on: ubuntu-latest", "job %s has no runs-on", brief(job.ID))
	} else {
		c.runsOn(job, m.at("runs-on"), combinations)
	}
	job.Timeout = c.template(m.at("timeout-minutes"), "timeout-minutes", "jobs.<job_id>.timeout-minutes")
	if _, err := timeout(job, cheapScope(nil)); err != nil && !hasExpression(job.Timeout) {
		c.Errorf(m.at("timeout-minutes"), codeValue, "", "timeout-minutes: %v", err)
	}
	job.ContinueOnError = c.boolean(m, "continue-on-error", "jobs.<job_id>.continue-on-error")
	if pair, ok := m["snapshot"]; ok {
		c.Warnf(pair.Key, CodeUnsupported, "", "snapshot has no effect: no runner image is created")
	}
	if pair, ok := m["cancel-timeout-minutes"]; ok {
		c.Warnf(pair.Key, CodeUnsupported, "", "cancel-timeout-minutes has no effect: a canceled job has five minutes")
	}
	before := len(c.refs)
	c.body(f, job, m)
	if slices.ContainsFunc(c.refs[before:], readsIdentity) {
		addFeature(job, featureIdentity)
	}
	job.Secrets = nameList(slices.Concat(common.secrets, namesRead("secrets", c.refs[before:])))
}

// runsOn reads the labels, and warns of those that are known not to run.
func (c *compiler) runsOn(job *ci.ActionsJob, n *yaml.Node, combinations frames) {
	if n.Kind == yaml.MappingNode {
		c.fields(n, "runs-on", "group labels")
	}
	job.RunsOn = string(c.json(n, "jobs.<job_id>.runs-on"))
	if len(combinations) == 0 {
		combinations = frames{{}}
	}
	var unsupported, unknown []string
	for _, f := range combinations {
		contexts := matrixContexts(job, f)
		if computed(job) {
			contexts = nil
		}
		labels, err := runsOn(job, cheapScope(contexts))
		if err != nil {
			c.machine.combinations = append(c.machine.combinations, linuxFacts())
			continue // it needs contexts of the run
		}
		runner, why := MatchRunner(c.runners.Configured, labels)
		if why == "" {
			known := linuxFacts().inCombination(f)
			known.wholeMatrix = !computed(job)
			c.machine.combinations = append(c.machine.combinations, known)
		}
		if runner != nil {
			c.noteImage(n, runner, labels)
		}
		if text := strings.Join(labels, " "); why != "" && !slices.Contains(unsupported, text) {
			unsupported = append(unsupported, text)
		} else if why == "" && runner == nil && !slices.Contains(unknown, text) {
			unknown = append(unknown, text)
		}
	}
	if len(unsupported) > 0 {
		c.Warnf(n, CodeUnsupported, platformHint,
			"job %s is not run on %s", job.ID, brief(strings.Join(unsupported, ", ")))
	}
	if len(unknown) > 0 {
		c.Warnf(n, CodeRunner, "", "job %s fails unless an administrator has a runner for %s", job.ID, brief(strings.Join(unknown, ", ")))
	}
}

// CodeRunner is the code of the warning about labels that only an administrator's runner can have.
const CodeRunner = "runner_labels"
