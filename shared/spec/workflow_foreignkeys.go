package spec

import (
	"cmp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// This file names the equivalents of the keys of Buildkite, CircleCI, GitLab and Woodpecker.
// Keys that only have another name are in foreign.

// remedies has hints by lists of names, which spaces separate.
type remedies map[string]string

func (r remedies) of(name string) string {
	for names, hint := range r {
		for known := range strings.FieldsSeq(names) {
			if known == name {
				return hint
			}
		}
	}
	return ""
}

const (
	orderHint     = "a step waits for all steps above it; give steps that run together the same needs"
	linuxOnlyHint = "Slipway runs steps on Linux only; keep this one on another CI system"
	templateHint  = "write its commands in run, or define it under templates and name it with uses"
	supersedeHint = "set concurrency at the top of the file, with on_conflict: cancel_running"
)

var foreignStepKeys = remedies{
	"wait wait_for stage": orderHint,
	"group":               "there are no groups; list its steps under steps, with the same needs",
	"steps":               "write a job's commands as the items of run",
	"requires":            "use needs",
	"allow_dependency_failure continue_on_failure": "write needs: [{ step: ID, allow_failure: true }], or move the step to finally",
	"plugins settings":                       "plugins do not run here; use image, services, cache or build, or write the commands in run",
	"before_script pre-steps hooks":          "use before, in the step or in defaults",
	"after_script post-steps":                "use after, in the step or in defaults",
	"no_output_timeout":                      "use silence_timeout",
	"when rules only except filters":         "use if, and if_changed for paths; an approval is a block, an optional manual job is a workflow of its own, and a step for failures goes in finally",
	"branches":                               `write if: ref.branch == "NAME"`,
	"changes":                                "use if_changed",
	"input type prompt fields blocked_state": "for an approval, use a step with block",
	"environment":                            "use env for variables and secrets for from_secret; deploy requests a deployment",
	"context from_secret":                    "use secrets",
	"concurrency concurrency_group resource_group serial-group": "move the step to a workflow with concurrency, and start that with trigger",
	"interruptible":                          supersedeHint,
	"cancel_on_build_failing":                "set fail_fast at the top of the file",
	"notify":                                 "set notify at the top of the file; status: true gives the step a commit status",
	"resource_class backend_options":         "use resources, and queue or tags",
	"machine setup_remote_docker privileged": "use an image with docker: private, or executor: process",
	"macos xcode windows":                    linuxOnlyHint,
	"dependencies":                           "name the steps whose artifacts it needs in inputs",
	"store_artifacts":                        "use artifacts with when: always",
	"artifact_paths":                         "use artifacts with when: always, or a failed step keeps none",
	"persist_to_workspace attach_workspace":  "write workspace: continue at the top of the workflow",
	"store_test_results":                     "use tests",
	"save_cache restore_cache":               "use cache with remote: true",
	"volumes":                                "use cache for a directory that outlives the step",
	"add_ssh_keys":                           "use a secret with file: true",
	"detach background":                      "use services",
	"directory":                              "use workdir",
	"coverage":                               "publish the figure with `slipway step annotate`",
	"parameters":                             "define the step under templates with params, and pass values with with",
	"async":                                  "write trigger: { wait: false }",
	"checkout":                               "the checkout is automatic",
}

// foreignKeys has the hints by keySet.what.
var foreignKeys = map[string]remedies{
	"a step": foreignStepKeys,
	"a workflow": {
		"stages":                            orderHint,
		"default executors":                 "use defaults, or templates",
		"before_script":                     "use before in defaults",
		"after_script":                      "use after in defaults",
		"agents labels":                     "use queue or tags in defaults",
		"workflows":                         "write one file for each workflow, with on for its filters and needs for requires",
		"workflow when triggers branches":   "use on",
		"orbs":                              "orbs do not run here; write their commands in run",
		"commands":                          "use templates, or YAML anchors under a key that starts with x-",
		"aliases anchors references common": "keep anchors under a key that starts with x-",
		"setup":                             "add steps with `slipway step upload`",
		"skip_clone":                        "write checkout: false",
		"depends_on runs_on":                "put the steps into one file with needs, or use on.workflow",
		"environment":                       "use env",
	},
	"defaults": {
		"before_script": "use before", "after_script": "use after", "no_output_timeout": "use silence_timeout", "interruptible": supersedeHint,
	},
	"a cache": {
		"keys fallback_keys": "use key, and restore for the others",
		"policy when":        "a cache is a mounted directory, which every step can change",
	},
	"an artifact": {
		"expire_in": "use expire", "destination": "use name", "exclude": "start a pattern in paths with !",
		"reports": "use the step's tests for JUnit, annotations for findings, and outputs for dotenv",
	},
	"a retry rule": {
		"automatic": "write the rules directly under retry", "manual": "use the step's manual_retry",
		"exit_status": "use exit_codes", "max": "use limit", "when signal_reason": "use on",
	},
	"soft_fail":  {"exit_status": "use exit_codes"},
	"an include": {"local": "use file", "project": "use repo"},
}

// refuseKey reports a key that a mapping cannot have, with its equivalent if another system has it.
func (p *parser) refuseKey(at, value *yaml.Node, key string, set keySet) {
	hint := foreignKeys[set.what].of(key)
	atTop := set.what == workflowKeys.what
	isGitLabJob := valueAt(value, "script") != nil || valueAt(value, "extends") != nil || valueAt(value, "stage") != nil
	switch {
	case atTop && strings.HasPrefix(key, "."):
		hint = templateHint
		p.foreignJob(value)
	case atTop && isGitLabJob:
		hint = "make the job an item of steps, with this name as its id"
		p.foreignJob(value)
	case atTop && key == "jobs":
		p.foreignJobs(value)
	case atTop && key == "default":
		p.foreignJob(value)
	}
	switch {
	case hint == "":
		p.unknownKey(at, key, set)
	case slices.Contains(set.later, key):
		p.errorf(at, codeLater, hint, "%s is not available yet", key)
	default:
		p.errorf(at, codeUnknownKey, hint, "unknown key %s in %s", short(key), set.what)
	}
}

// valueAt returns the value of a key if n is a mapping that has it.
func valueAt(n *yaml.Node, key string) *yaml.Node {
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return deref(n.Content[i+1])
		}
	}
	return nil
}

// foreignJobs explains a mapping of jobs, with the steps inside those of CircleCI.
func (p *parser) foreignJobs(jobs *yaml.Node) {
	for _, job := range jobs.Content {
		p.foreignJob(job)
		for _, step := range cmp.Or(valueAt(job, "steps"), &yaml.Node{}).Content {
			p.foreignJob(step)
		}
	}
}

// foreignJob explains the keys of a job that the parser does not reach, each once in a file.
func (p *parser) foreignJob(job *yaml.Node) {
	for i := 0; job.Kind == yaml.MappingNode && i < len(job.Content); i += 2 {
		key := job.Content[i].Value
		hint := foreignStepKeys.of(key)
		if hint == "" && slices.Contains(stepKeys.known, foreign[key]) {
			hint = "use " + foreign[key]
		}
		if hint != "" && !slices.Contains(stepKeys.known, key) && p.firstSight(&yaml.Node{}, key) {
			p.errorf(job.Content[i], codeUnknownKey, hint, "unknown key %s in a step", key)
		}
	}
}

// foreignShape returns the hint for a value that has the form of another system, such as Buildkite's "- wait", or "".
func foreignShape(n *yaml.Node, what string) string {
	switch {
	case what == stepKeys.what && n.Kind == yaml.ScalarNode:
		return foreignStepKeys.of(n.Value)
	case what == "steps" && n.Kind == yaml.MappingNode:
		return "start each step with - id: NAME"
	case what == softFailKeys.what && n.Kind == yaml.SequenceNode:
		return "write soft_fail: { exit_codes: [1] }, or true for every failure"
	case valueAt(n, "from_secret") != nil:
		return "write secrets: { VARIABLE: NAME } beside env"
	}
	return ""
}
