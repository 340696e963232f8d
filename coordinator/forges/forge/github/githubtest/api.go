package githubtest

import (
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
)

const (
	none, read, write, admin = forge.PermissionNone, forge.PermissionRead, forge.PermissionWrite, forge.PermissionAdmin

	repoPath = "/repos/{owner}/{repo}"
)

var routes = append([]route{
	newRoute("GET /app", none, getApp),
	newRoute("PATCH /app/hook/config", none, editAppHook),
	newRoute("POST /app/installations/{installation_id}/access_tokens", none, createToken),
	newRoute("GET "+repoPath+"/installation", none, getInstallation),
	newRoute("GET /user", none, getUser),
	newRoute("GET "+repoPath, read, getRepository),
	newRoute("GET "+repoPath+"/collaborators/{username}/permission", write, getPermission),
	newRoute("GET "+repoPath+"/branches", read, listRefs(forge.BranchPrefix)),
	newRoute("GET "+repoPath+"/branches/{branch}", read, getBranch),
	newRoute("GET "+repoPath+"/rules/branches/{branch}", read, listRules),
	newRoute("GET "+repoPath+"/rulesets/{ruleset_id}", read, getRuleset),
	newRoute("GET "+repoPath+"/tags", read, listRefs(forge.TagPrefix)),
	newRoute("GET "+repoPath+"/git/ref/{ref}", read, getRef),
	newRoute("GET "+repoPath+"/git/tags/{tag_sha}", read, getTag),
	newRoute("GET "+repoPath+"/git/commits/{commit_sha}", read, getCommit),
	newRoute("GET "+repoPath+"/git/trees/{tree_sha}", read, getTree),
	newRoute("GET "+repoPath+"/git/blobs/{file_sha}", read, getBlob),
	newRoute("GET "+repoPath+"/compare/{basehead}", read, compare),
	newRoute("GET "+repoPath+"/pulls", read, listPulls),
	newRoute("GET "+repoPath+"/pulls/{pull_number}", read, getPull),
	newRoute("GET "+repoPath+"/pulls/{pull_number}/files", read, listPullFiles),
	newRoute("GET "+repoPath+"/pulls/{pull_number}/commits", read, listPullCommits),
	newRoute("GET "+repoPath+"/pulls/{pull_number}/reviews", read, listReviews),
	newRoute("PUT "+repoPath+"/pulls/{pull_number}/merge", write, mergePull),
	newRoute("GET /orgs/{org}/teams/{team_slug}/memberships/{username}", none, getTeamMembership),
	newRoute("GET "+repoPath+"/activity", read, listActivity),
	newRoute("GET "+repoPath+"/issues/{issue_number}/events", read, listIssueEvents),
	newRoute("GET "+repoPath+"/issues/comments", read, listComments),
	newRoute("GET "+repoPath+"/issues/comments/{comment_id}", read, getComment),
	newRoute("PATCH "+repoPath+"/issues/comments/{comment_id}", write, editComment),
	newRoute("GET "+repoPath+"/issues/{issue_number}/comments", read, listComments),
	newRoute("POST "+repoPath+"/issues/{issue_number}/comments", read, createComment),
	newRoute("GET "+repoPath+"/commits/{ref}/status", read, getCombinedStatus),
	newRoute("POST "+repoPath+"/statuses/{sha}", write, createStatus),
	newRoute("GET "+repoPath+"/commits/{ref}/check-runs", read, listChecks),
	newRoute("POST "+repoPath+"/check-runs", write, createCheck),
	newRoute("PATCH "+repoPath+"/check-runs/{check_run_id}", write, editCheck),
	newRoute("GET "+repoPath+"/hooks", admin, listHooks),
	newRoute("POST "+repoPath+"/hooks", admin, createHook),
	newRoute("PATCH "+repoPath+"/hooks/{hook_id}", admin, editHook),
	newRoute("DELETE "+repoPath+"/hooks/{hook_id}", admin, deleteHook),
}, runnerRoutes...)

func invalid(message string) (int, any) { return failure(http.StatusUnprocessableEntity, message) }

func noCommit(sha string) (int, any) { return invalid("No commit found for SHA: " + sha) }

func getApp(*request) (int, any) {
	return http.StatusOK, object{"id": AppID, "slug": forgetest.BotLogin, "owner": userJSON(forgetest.Owner)}
}

func (h *hook) configure(r *request, config object) {
	h.url, h.secret = text(config, "url"), text(config, "secret")
	if text(config, "content_type") != "json" {
		r.server.t.Errorf("GitHub double: webhook %s would get form data", h.url)
	}
}

func editAppHook(r *request) (int, any) {
	r.server.appHook.configure(r, r.body)
	return http.StatusOK, r.server.appHook.configJSON()
}

func getInstallation(r *request) (int, any) {
	if r.repo.permission(identity{login: appLogin}) == none {
		return notFound()
	}
	return http.StatusOK, r.server.installationJSON()
}

func (s *Server) installationJSON() object {
	return object{"id": s.installation, "app_id": AppID, "account": userJSON(forgetest.Owner), "events": s.appEvents, "permissions": s.appPermissions}
}

func createToken(r *request) (int, any) {
	if r.number("installation_id") != r.server.installation {
		return notFound()
	}
	token, caller := "ghs_"+rand.Text(), identity{login: appLogin, installation: true, delay: r.server.tokenDelay}
	if names, _ := r.body["repositories"].([]any); len(names) == 1 {
		caller.only = forgetest.Owner + "/" + names[0].(string)
	}
	caller.readOnly = maps.Equal(child(r.body, "permissions"), object{"contents": "read"})
	r.server.tokens[token] = caller
	return http.StatusCreated, object{"token": token, "expires_at": timestamp(time.Now().Add(time.Hour))}
}

func getUser(r *request) (int, any) {
	if r.caller.installation {
		return failure(http.StatusForbidden, "Resource not accessible by integration")
	}
	user := userJSON(r.caller.login)
	user["user_view_type"] = "private"
	return http.StatusOK, user
}

func getRepository(r *request) (int, any) {
	repo, level := r.repo.json(), r.repo.permission(r.caller)
	repo["permissions"] = object{"admin": level >= admin, "push": level >= write, "pull": true}
	repo["allow_merge_commit"] = !r.repo.rules.NoMergeCommits
	return http.StatusOK, repo
}

func getPermission(r *request) (int, any) {
	login := r.params["username"]
	if !slices.Contains(logins, login) {
		return failure(http.StatusNotFound, login+" is not a user")
	}
	return http.StatusOK, object{"permission": r.repo.permissions[login].String(), "user": userJSON(login)}
}

func listPulls(r *request) (int, any) {
	issues := slices.Clone(r.repo.issues)
	if r.URL.Query().Get("sort") == "updated" {
		slices.SortStableFunc(issues, func(a, b *issue) int { return a.updated.Compare(b.updated) })
	}
	if r.URL.Query().Get("direction") == "desc" {
		slices.Reverse(issues)
	}
	return http.StatusOK, page(r, mapped(issues, func(p *issue) object {
		if state := r.URL.Query().Get("state"); p.head == nil || state != "all" && p.closed != (state == "closed") {
			return nil
		}
		return r.repo.pullJSON(p)
	}))
}

func getPull(r *request) (int, any) {
	if p := r.repo.issue(r.number("pull_number")); p != nil && p.head != nil {
		pull := r.repo.pullJSON(p)
		pull["mergeable_state"] = "clean"
		if r.repo.outdated(p) {
			pull["mergeable_state"] = "behind"
		}
		return http.StatusOK, pull
	}
	return notFound()
}

func listPullFiles(r *request) (int, any) {
	if p := r.repo.issue(r.number("pull_number")); p != nil && p.head != nil {
		return http.StatusOK, page(r, r.repo.diff(p.baseCommit, p.headCommit, 3000))
	}
	return notFound()
}

func listComments(r *request) (int, any) {
	only := r.repo.issue(r.number("issue_number"))
	if only == nil && r.params["issue_number"] != "" {
		return notFound()
	}
	since, _ := time.Parse(time.RFC3339, r.URL.Query().Get("since"))
	return http.StatusOK, page(r, mapped(r.repo.comments, func(c *comment) object {
		if only != nil && c.issue != only || !c.updated.Truncate(time.Second).After(since) {
			return nil
		}
		return r.repo.commentJSON(c)
	}))
}

func getComment(r *request) (int, any) {
	if c := r.repo.comment(r.number("comment_id")); c != nil {
		return http.StatusOK, r.repo.commentJSON(c)
	}
	return notFound()
}

func editComment(r *request) (int, any) {
	c := r.repo.comment(r.number("comment_id"))
	if c == nil {
		return notFound()
	}
	r.server.editComment(r.repo, c, r.caller.login, text(r.body, "body"))
	return http.StatusOK, r.repo.commentJSON(c)
}

func createComment(r *request) (int, any) {
	on := r.repo.issue(r.number("issue_number"))
	if on == nil {
		return notFound()
	}
	return http.StatusCreated, r.repo.commentJSON(r.server.addComment(r.repo, on, r.caller.login, text(r.body, "body")))
}

func getCombinedStatus(r *request) (int, any) {
	sha := r.params["ref"]
	if !r.repo.has(sha, "commit") {
		return failure(http.StatusNotFound, "No commit found for SHA: "+sha)
	}
	return http.StatusOK, object{"sha": sha, "statuses": page(r, r.repo.statuses[sha]), "total_count": len(r.repo.statuses[sha])}
}

func createStatus(r *request) (int, any) {
	sha, status := r.params["sha"], r.body
	switch description := text(status, "description"); {
	case !r.repo.has(sha, "commit"):
		return noCommit(sha)
	case utf8.RuneCountInString(description) > 140:
		return invalid("description is too long (maximum is 140 characters)")
	case strings.ContainsFunc(description, func(r rune) bool { return utf8.RuneLen(r) == 4 }):
		return invalid("description doesn't accept 4-byte Unicode")
	}
	status["id"] = r.server.next()
	others := slices.DeleteFunc(r.repo.statuses[sha], func(old object) bool { return strings.EqualFold(text(old, "context"), text(status, "context")) })
	r.repo.statuses[sha] = append(others, status)
	r.repo.reported[sha] = append(r.repo.reported[sha], forgetest.Reported{
		Name: text(status, "context"), State: text(status, "state"), Description: text(status, "description"), URL: text(status, "target_url"),
	})
	return http.StatusCreated, status
}

// checkJSON omits the annotations, which GitHub only counts here.
func checkJSON(check object) object {
	check, output := maps.Clone(check), maps.Clone(child(check, "output"))
	annotations, _ := output["annotations"].([]any)
	delete(output, "annotations")
	check["output"], output["annotations_count"] = output, len(annotations)
	return check
}

func listChecks(r *request) (int, any) {
	sha := r.params["ref"]
	if !r.repo.has(sha, "commit") {
		return noCommit(sha)
	}
	checks := mapped(r.repo.checks[sha], func(check object) object {
		if name := r.URL.Query().Get("check_name"); name != "" && name != check["name"] {
			return nil
		}
		return checkJSON(check)
	})
	slices.Reverse(checks)
	return http.StatusOK, object{"total_count": len(checks), "check_runs": page(r, checks)}
}

func createCheck(r *request) (int, any) {
	sha := text(r.body, "head_sha")
	if !r.repo.has(sha, "commit") {
		return noCommit(sha)
	}
	check := object{"id": r.server.next(), "head_sha": sha, "status": "queued", "details_url": "https://app.example.com/", "output": object{}}
	code, result := writeCheck(r, check)
	if code != http.StatusOK {
		return code, result
	}
	r.repo.checks[sha] = append(r.repo.checks[sha], check)
	return http.StatusCreated, result
}

func editCheck(r *request) (int, any) {
	for _, checks := range r.repo.checks {
		for _, check := range checks {
			if check["id"] == r.number("check_run_id") {
				return writeCheck(r, check)
			}
		}
	}
	return notFound()
}

// writeCheck applies a request as GitHub does: it appends annotations, and never
// clears a conclusion.
func writeCheck(r *request, check object) (int, any) {
	output := child(r.body, "output")
	switch {
	case !r.caller.installation:
		return failure(http.StatusForbidden, "You must authenticate via a GitHub App.")
	case len(text(output, "summary")) > 65535:
		return invalid("summary exceeds a maximum bytesize of 65535")
	case r.body["status"] == "completed" && r.body["conclusion"] == nil:
		return invalid(`"conclusion" wasn't supplied`)
	}
	old, _ := child(check, "output")["annotations"].([]any)
	added, _ := output["annotations"].([]any)
	maps.Copy(check, r.body)
	child(check, "output")["annotations"] = append(old, added...)
	state := map[string]string{"": "pending", "success": "success", "skipped": "success", "failure": "failure", "cancelled": "error"}[text(check, "conclusion")]
	sha := text(check, "head_sha")
	r.repo.reported[sha] = append(r.repo.reported[sha], forgetest.Reported{
		Name: text(check, "name"), State: state, Description: text(output, "title"), URL: text(r.body, "details_url"),
	})
	return http.StatusOK, checkJSON(check)
}

func listHooks(r *request) (int, any) {
	return http.StatusOK, page(r, mapped(r.repo.hooks, (*hook).json))
}

func (h *hook) update(r *request) object {
	h.configure(r, child(r.body, "config"))
	events, _ := r.body["events"].([]any)
	h.events = nil
	for _, event := range events {
		h.events = append(h.events, event.(string))
	}
	return h.json()
}

func createHook(r *request) (int, any) {
	if slices.ContainsFunc(r.repo.hooks, func(h *hook) bool { return h.url == text(child(r.body, "config"), "url") }) {
		return invalid("Hook already exists on this repository")
	}
	h := &hook{id: r.server.next()}
	r.repo.hooks = append(r.repo.hooks, h)
	return http.StatusCreated, h.update(r)
}

func editHook(r *request) (int, any) {
	if i := slices.IndexFunc(r.repo.hooks, func(h *hook) bool { return h.id == r.number("hook_id") }); i >= 0 {
		return http.StatusOK, r.repo.hooks[i].update(r)
	}
	return notFound()
}

func deleteHook(r *request) (int, any) {
	if i := slices.IndexFunc(r.repo.hooks, func(h *hook) bool { return h.id == r.number("hook_id") }); i >= 0 {
		r.repo.hooks = slices.Delete(r.repo.hooks, i, i+1)
		return http.StatusNoContent, nil
	}
	return notFound()
}
