package actions

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// members lists, in lower case, what has a value in the contexts whose members GitHub defines.
var members = map[string]string{
	"github": `action action_path action_ref action_repository action_status actor actor_id api_url base_ref env event event_name event_path
		graphql_url head_ref job output path ref ref_name ref_protected ref_type repository repository_id repository_owner repository_owner_id
		repositoryurl run_attempt run_id run_number secret_source server_url sha state step_summary token triggering_actor workflow
		workflow_ref workflow_sha workspace`,
	"job":      "container services status workflow_file_path workflow_ref workflow_repository workflow_sha",
	"runner":   "arch debug environment name os temp tool_cache workspace",
	"strategy": "fail-fast job-index job-total max-parallel",
}

// unsupportedMembers have a value only on GitHub.
var unsupportedMembers = []string{"github.artifacts", "github.artifacts_list", "github.retention_days", "job.check_run_id"}

// checkMember warns of a member that has no value, because an expression silently reads it as empty.
func (r *reader) checkMember(at *yaml.Node, ref actionsexpr.Reference) {
	known := Members(ref.Context)
	member := strings.ToLower(ref.Member)
	name := ref.Context + "." + member
	switch {
	case len(known) == 0 || member == "" || slices.Contains(known, member):
	case slices.Contains(unsupportedMembers, name):
		r.Warnf(at, CodeUnsupported, "", "%s is not supported, and is empty", name)
	default:
		r.Warnf(at, codeExpression, r.Suggest(member, known), "%s is unknown, and is empty", brief(name))
	}
}

// Members returns the members of a context that have a value, if GitHub defines them.
func Members(context string) []string { return strings.Fields(members[context]) }
