package actions

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// environment reads a job's key of that name, and returns the template of its URL.
func (c *compiler) environment(job *ci.ActionsJob, n *yaml.Node) (address string) {
	if n == nil {
		return ""
	}
	name := n
	if n.Kind != yaml.ScalarNode {
		m := c.fields(n, "environment", "name url deployment")
		name = m.at("name")
		if name == nil {
			c.Errorf(n, codeMissing, "", "environment has no name")
		}
		if recorded := m.at("deployment"); recorded != nil && recorded.Value != "true" {
			job.NoDeployment = strings.EqualFold(recorded.Value, "false")
			c.Warnf(recorded, CodeUnsupported, "", "deployment affects only `slipway try`: a job that passes an environment's gates is always recorded")
		}
		address = c.template(m.at("url"), "url", inJob)
	}
	job.Environment = c.template(name, "environment", "jobs.<job_id>.environment")
	if job.Environment != "" {
		c.Warnf(name, CodeUnsupported, "", "%s", environmentWarning(job.Environment))
	}
	return address
}

const environmentMayBeMissing = "the job fails unless Slipway has an environment named "

func environmentWarning(name string) string {
	return environmentMayBeMissing + brief(strings.ToLower(name)) + "; `slipway env create` adds one"
}

// environmentName evaluates a job's environment. As on GitHub, its case does not matter.
func environmentName(job *ci.ActionsJob, s scope) (string, error) {
	v, err := s.value(job.Environment)
	if mapping, ok := v.(object); ok && mapping["name"] != nil {
		v = mapping["name"]
	}
	if actionsexpr.IsCollection(v) {
		return "", errors.New("it must be a name, or a mapping with one")
	}
	return brief(strings.ToLower(actionsexpr.Text(v))), err
}

// ReadsSecretIn reports whether a job of the workflow that may name an environment reads a secret.
func ReadsSecretIn(w *ci.ActionsWorkflow, environment, secret string) bool {
	for i := range w.Files {
		for k := range w.Files[i].Jobs {
			job := &w.Files[i].Jobs[k]
			mayName := hasExpression(job.Environment) || strings.EqualFold(brief(job.Environment), environment)
			if mayName && reads(job, secret) {
				return true
			}
		}
	}
	return false
}

// ReadsSecret reports whether the job of a step reads a secret by that name, whatever its callers pass.
func ReadsSecret(w *ci.Workflow, step, secret string) bool {
	jobs, _ := jobsOn(w.Actions, w.Step(step).Actions.Path)
	return reads(jobs[len(jobs)-1], secret)
}

func reads(job *ci.ActionsJob, secret string) bool {
	return slices.Contains(job.Secrets, ci.AllNames) || slices.Contains(job.Secrets, strings.ToUpper(secret))
}

// PassSecret makes a secret of a job's environment reach it through all its callers, as on GitHub.
func PassSecret(task *ci.ActionsTask, name string) {
	for i := range task.Callers {
		passes := map[string]string{}
		maps.Copy(passes, task.Callers[i].Passes)
		passes[strings.ToUpper(name)] = "${{ secrets['" + name + "'] }}"
		task.Callers[i].Passes = passes
	}
}
