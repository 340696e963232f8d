package spec

import "strings"

// keySet is what a mapping may hold. Keys of the format that this version does
// not know yet are refused by name, so that nobody believes they do something.
type keySet struct {
	extensions bool // keys that start with x- are ignored; they hold anchors

	what  string // for messages: "a step"
	known []string
	later []string
	bare  []string          // known keys that need no value
	hints map[string]string // for particular unknown keys
}

func words(s string) []string { return strings.Fields(s) }

// The mappings of a workflow file.
var (
	workflowKeys = keySet{
		what: "a workflow", extensions: true,
		known: words(`version name description on concurrency params env timeout queue_timeout fail_fast checkout
			defaults steps finally notify secrets id_tokens registry_auth priority
			include templates environments services skip_if_passed tool_cache workspace incremental_paths`),
	}
	paramKeys = keySet{
		what:  "a parameter",
		known: words(`type description default options min max min_length max_length pattern`),
	}
	stepKeys = keySet{
		what: "a step",
		known: words(`id name needs if skip image pull executor run shell command workdir env queue tags resources services
			timeout queue_timeout cancel retry soft_fail outputs inputs artifacts cache docker completion
			tests annotations checkout s3 network on_disconnect lost_after secrets id_tokens registry_auth
			block trigger deploy build priority manual_retry
			runs_in service sandbox before after user silence_timeout status
			matrix shards uses with if_changed skip_with sources skip_if_passed tool_cache workspace incremental_paths`),
		later: words(`environment concurrency notify affinity
			exclusive`),
	}
	defaultsKeys = keySet{
		what: "defaults",
		known: words(`image pull executor shell workdir queue tags resources timeout queue_timeout cancel retry
			docker completion s3 network on_disconnect lost_after secrets id_tokens registry_auth priority manual_retry services
			before after cache if_changed user silence_timeout status`),
		later: stepKeys.later,
		hints: map[string]string{
			"skip_if_passed":    "write it at the top of the workflow, or in a step",
			"tool_cache":        "write it at the top of the workflow, or in a step",
			"workspace":         "write it at the top of the workflow, or in a step",
			"incremental_paths": "write it at the top of the workflow, or in a step",
		},
	}
	resourcesKeys = keySet{what: "resources", known: words(`cpu memory disk pids`)}
	cancelKeys    = keySet{what: "cancel", known: words(`signal grace`)}
	retryKeys     = keySet{what: "a retry rule", known: words(`on exit_codes limit backoff agent resources`)}
	retryResKeys  = keySet{what: "the resources of a retry rule", known: words(`cpu memory`)}
	backoffKeys   = keySet{what: "backoff", known: words(`initial factor max`)}
	softFailKeys  = keySet{what: "soft_fail", known: words(`exit_codes`)}
	artifactKeys  = keySet{what: "an artifact", known: words(`paths name when expire`)}
	cacheKeys     = keySet{what: "a cache", known: words(`path key restore scope mode max_size ttl remote`)}
	checkoutKeys  = keySet{what: "checkout", known: words(`depth submodules lfs path`)}
)

// foreign maps words of other systems to ours.
var foreign = map[string]string{
	"jobs": "steps", "stages": "steps", "pipeline": "steps", "tasks": "steps",
	"commands": "run", "script": "run", "cmd": "run", "entrypoint": "command", "args": "command",
	"depends_on": "needs", "depends-on": "needs", "after": "needs",
	"when": "if", "only": "if", "rules": "if", "condition": "if",
	"label": "name", "key": "id", "title": "name",
	"variables": "env", "environment_variables": "env",
	"container": "image", "runs-on": "tags", "runs_on": "tags", "labels": "tags", "agents": "tags",
	"timeout-minutes": "timeout", "timeout_minutes": "timeout", "timeout_in_minutes": "timeout",
	"continue-on-error": "soft_fail", "allow_failure": "soft_fail", "failure": "soft_fail",
	"retries": "retry", "artifact_paths": "artifacts", "caches": "cache",
	"always": "finally", "after_script": "finally", "inputs": "params", "parameters": "params",
	"strategy": "matrix", "parallelism": "shards", "parallel": "shards", "extends": "uses",
	"clone": "checkout", "cpus": "cpu", "mem": "memory", "required": "default",
	"working-directory": "workdir", "working_directory": "workdir", "working_dir": "workdir", "cwd": "workdir", "dir": "workdir",
	"restore-keys": "restore", "restore_keys": "restore",
}
