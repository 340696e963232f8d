package actions

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"path"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// RunID returns the number that stands for a run in github.run_id. It grows with time, and has at most
// the 15 digits that expressions keep.
func RunID(run ci.RunID) int64 {
	const perMillisecond, epoch = 1024, 1_700_000_000_000
	return max(id.Time(string(run)).UnixMilli()-epoch, 1)*perMillisecond + int64(crc32.ChecksumIEEE([]byte(run))%perMillisecond)
}

// githubContext returns the members of github that are known before a job starts.
func githubContext(r *ci.Run, params map[string]string) object {
	a, file := r.Actions, &r.Workflow.Actions.Files[0]
	if a == nil {
		a = &ci.ActionsRun{}
	}
	event := decodeObject(a.Payload)
	if a.Event == eventDispatch {
		event["inputs"] = texts(params)
	}
	ref, kind := refOf(r), "branch"
	if strings.HasPrefix(ref, "refs/tags/") {
		kind = "tag"
	}
	parts := strings.SplitN(ref, "/", 3)
	runID := strconv.FormatInt(RunID(r.ID), 10)
	number := runID // a run has no number yet when its concurrency group is evaluated
	if r.Number > 0 {
		number = strconv.Itoa(r.Number)
	}
	owner, _, _ := strings.Cut(a.Repository, "/")
	github := object{
		"event": event, "event_name": a.Event, "actor": a.Actor, "triggering_actor": a.Actor,
		"actor_id": textAt(event, "sender", "id"), "repository_id": textAt(event, "repository", "id"),
		"repository": a.Repository, "repository_owner": owner, "repository_owner_id": textAt(event, "repository", "owner", "id"),
		"server_url": a.ServerURL, "api_url": a.APIURL,
		"ref": ref, "ref_name": parts[len(parts)-1], "ref_type": kind, "ref_protected": r.Trust == ci.TrustProtected, "sha": r.Source.SHA,
		"head_ref": textAt(event, "pull_request", "head", "ref"), "base_ref": textAt(event, "pull_request", "base", "ref"),
		"run_id": runID, "run_number": number, "run_attempt": strconv.Itoa(max(r.Round, 1)),
		"workflow": file.Name, "workflow_ref": path.Join(a.Repository, file.Path) + "@" + ref, "workflow_sha": r.Source.SHA,
		"secret_source": "Actions", "repositoryUrl": "",
	}
	if _, host, ok := strings.Cut(a.ServerURL, "://"); ok {
		github["repositoryUrl"] = "git://" + path.Join(host, a.Repository) + ".git"
	}
	if r.Trust == ci.TrustUntrusted {
		github["secret_source"] = "None"
	}
	return github
}

// workflowIdentity returns the members of the job context that name the file which defines the job.
func workflowIdentity(r *ci.Run, file *ci.ActionsFile) object {
	ref, remote := parseRemote(file.Path)
	commit := file.Commit
	if !remote {
		ref = Ref{Repo: r.Actions.Repository, Ref: refOf(r), Path: file.Path}
		commit = r.Source.SHA
	}
	return object{"workflow_repository": ref.Repo, "workflow_file_path": ref.Path, "workflow_ref": ref.String(), "workflow_sha": commit}
}

// VirtualRef returns github.ref if it is one that only GitHub would create, and otherwise "".
func VirtualRef(r *ci.Run) string {
	switch {
	case r.Try != nil && r.Try.Event == ci.OnPullRequest:
		return "refs/pull/0/merge"
	case r.Trigger == nil || r.Trigger.PullRequest == 0 || r.Actions == nil:
		return ""
	case r.Actions.Event == eventMergeGroup:
		return textAt(decodeObject(r.Actions.Payload), "merge_group", "head_ref")
	case r.Actions.Event == eventPullRequest && !strings.HasPrefix(r.Source.Ref, "refs/heads/"): // a merged one runs on its base
		return fmt.Sprintf("refs/pull/%d/merge", r.Trigger.PullRequest)
	}
	return ""
}

// refOf returns github.ref. That of an open pull request is never a branch, whatever the head branch is called.
func refOf(r *ci.Run) string {
	switch src := r.Source; {
	case VirtualRef(r) != "":
		return VirtualRef(r)
	case src.Ref == "" && src.Tag != "":
		return "refs/tags/" + src.Tag
	case src.Ref == "" && src.Branch != "":
		return "refs/heads/" + src.Branch
	default: // actions/cache does nothing without a ref
		return cmp.Or(src.Ref, "refs/heads/HEAD")
	}
}

func textAt(v any, keys ...string) string { return actionsexpr.Text(lookup(v, keys...)) }

func lookup(v any, keys ...string) any {
	for _, key := range keys {
		parent, _ := v.(object)
		v = parent[key]
	}
	return v
}

// matrixContexts returns matrix and strategy for a combination.
func matrixContexts(job *ci.ActionsJob, f ci.ActionsFrame) object {
	total := max(f.Total, 1)
	var matrix any // null without a matrix
	if f.Matrix != "" {
		values := decodeObject(f.Matrix)
		matrix = ordered(values, keyOrder(job.Strategy, values))
	}
	return object{"matrix": matrix, "strategy": object{
		"fail-fast": f.FailFast || f.Total == 0, "job-index": f.Index, "job-total": total, "max-parallel": cmp.Or(f.MaxParallel, total),
	}}
}

// rootScope returns the scope of the workflow's own file.
func rootScope(r *ci.Run, params map[string]string) (scope, error) {
	inputs := object{}
	if r.Actions != nil && r.Actions.Event == r.Workflow.Actions.Event {
		for _, input := range r.Workflow.Actions.Files[0].Inputs {
			v, err := typed(input, params[input.Name])
			if err != nil {
				return scope{}, err
			}
			inputs[input.Name] = v
		}
	}
	return newScope(object{"github": githubContext(r, params), "vars": texts(r.Vars), "inputs": inputs}), nil
}

// calledScope returns the scope of the file that a job calls, given the scope of the job's combination.
func calledScope(caller scope, job *ci.ActionsJob, file *ci.ActionsFile) (scope, error) {
	inputs := object{}
	s := scope{contexts: object{"github": caller.contexts["github"], "vars": caller.contexts["vars"], "inputs": inputs}, work: caller.work}
	for _, input := range file.Inputs {
		template, given := job.With[strings.ToLower(input.Name)]
		from := caller
		if !given {
			template, from = input.Default, s.with(object{"inputs": object{}})
		}
		v, err := from.value(template)
		if err != nil {
			return scope{}, fmt.Errorf("input %s: %w", input.Name, err)
		}
		if inputs[input.Name], err = typed(input, v); err != nil {
			return scope{}, err
		}
	}
	return s, nil
}

// typed converts a value to the type of an input. A missing value is false, 0 or the empty string.
func typed(input ci.ActionsInput, v any) (any, error) {
	text := actionsexpr.Text(v)
	switch {
	case actionsexpr.IsCollection(v):
		return nil, fmt.Errorf("input %s must be a %s, not a list or mapping; pass it with toJSON", input.Name, input.Type)
	case input.Type == ci.ParamBoolean:
		if text = strings.ToLower(text); text != "" && text != "true" && text != "false" {
			return nil, fmt.Errorf("input %s must be true or false, not %q", input.Name, brief(text))
		}
		return text == "true", nil
	case input.Type == ci.ParamNumber:
		if n := actionsexpr.Number(text); !math.IsNaN(n) && !math.IsInf(n, 0) {
			return n, nil
		}
		return nil, fmt.Errorf("input %s must be a number, not %q", input.Name, brief(text))
	}
	return text, nil
}

// HeadBranch returns the branch of a run's pull request. It is "" for other runs, and for a branch of a fork.
func HeadBranch(r *ci.Run) string {
	if r.Actions == nil {
		return ""
	}
	event := decodeObject(r.Actions.Payload)
	if textAt(event, "pull_request", "head", "repo", "full_name") != textAt(event, "pull_request", "base", "repo", "full_name") {
		return ""
	}
	return textAt(event, "pull_request", "head", "ref")
}
