package jobtoken

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
)

// route is a REST route below /repos/OWNER/NAME that a job may use. In its path, {id} is a
// number, {sha} a commit, and {ref} a name within the repository.
type route struct {
	methods []string
	path    string
	// scopes has the permissions of which the job needs one: read for GET, else write.
	scopes []string
	// fields are the keys of the JSON body that the forge gets. It is nil for a request without one.
	fields []string
	upload bool
	guard  func(call) error
}

var (
	get    = []string{http.MethodGet}
	post   = []string{http.MethodPost}
	patch  = []string{http.MethodPatch}
	remove = []string{http.MethodDelete}

	// Pull requests have the comments and labels of issues.
	conversation = []string{issues, pullRequests}

	releaseFields = strings.Fields(
		"tag_name target_commitish name body draft prerelease make_latest generate_release_notes discussion_category_name")
	checkFields = strings.Fields("name head_sha details_url status conclusion started_at completed_at output")
)

// routes is all that a job can do with Slipway's account, apart from git. It leaves out whatever
// changes a ref, merges, reviews, opens or edits a pull request, or changes settings.
var routes = slices.Concat(
	reads([]string{contents}, nil, "/contents", "/contents/{file...}", "/readme", "/branches", "/branches/{ref}", "/tags",
		"/commits", "/commits/{ref}", "/compare/{ref...}", "/git/ref/{ref...}", "/git/refs", "/git/refs/{ref...}",
		"/git/matching-refs/{ref...}", "/git/commits/{sha}", "/git/trees/{ref}", "/git/blobs/{sha}", "/git/tags/{sha}"),
	reads([]string{contents}, noForks, "/releases", "/releases/latest", "/releases/tags/{ref}", "/releases/{id}"),
	reads([]string{pullRequests}, nil, "/pulls", "/pulls/{id}", pullFilesRoute, "/pulls/{id}/commits", "/pulls/{id}/reviews",
		"/pulls/{id}/comments", "/commits/{sha}/pulls"),
	reads(conversation, nil, "/issues", "/issues/{id}", "/issues/comments", "/issues/comments/{id}", "/labels", "/milestones"),
	reads([]string{statuses}, nil, "/statuses/{ref}", "/commits/{ref}/status", "/commits/{ref}/statuses"),
	reads([]string{checks}, nil, "/check-runs/{id}", "/commits/{ref}/check-runs"),
	[]route{
		// ServeMux cannot tell /issues/{id}/comments from /issues/comments/{id}, so these have a wildcard that only checks.
		{methods: get, path: "/issues/{id}/{part}", scopes: conversation, guard: only("comments", "labels")},
		{methods: get, path: "/releases/{id}/{part}", scopes: []string{contents}, guard: all(only("assets"), noForks)},

		{methods: post, path: "/issues", scopes: []string{issues}, fields: strings.Fields("title body labels assignees milestone")},
		{methods: post, path: "/issues/{id}/comments", scopes: conversation, fields: []string{"body"}, guard: plainComment},
		{methods: patch, path: "/issues/comments/{id}", scopes: conversation, fields: []string{"body"}, guard: all(plainComment, jobsComment)},
		{methods: remove, path: "/issues/comments/{id}", scopes: conversation, guard: jobsComment},
		{methods: []string{http.MethodPost, http.MethodPut}, path: "/issues/{id}/labels", scopes: conversation, fields: []string{"labels"}},
		{methods: remove, path: "/issues/{id}/labels/{label}", scopes: conversation},

		{
			methods: post, path: "/statuses/{sha}", scopes: []string{statuses},
			fields: strings.Fields("state target_url description context"), guard: foreignName("context"),
		},
		{methods: post, path: "/check-runs", scopes: []string{checks}, fields: checkFields, guard: foreignName("name")},
		{methods: patch, path: "/check-runs/{id}", scopes: []string{checks}, fields: checkFields, guard: all(foreignName("name"), jobsCheck)},

		{methods: post, path: "/releases", scopes: []string{contents}, fields: releaseFields, guard: release},
		{methods: patch, path: "/releases/{id}", scopes: []string{contents}, fields: releaseFields, guard: release},
		{methods: post, path: "/releases/{id}/assets", scopes: []string{contents}, upload: true, guard: release},
		{methods: remove, path: "/releases/{id}", scopes: []string{contents}, guard: release},
		{methods: get, path: assetRoute, scopes: []string{contents}, guard: noForks},
		{methods: patch, path: assetRoute, scopes: []string{contents}, fields: []string{"name", "label"}, guard: releaseAsset},
		{methods: remove, path: assetRoute, scopes: []string{contents}, guard: releaseAsset},
		{methods: remove, path: "/releases/{id}/assets/{asset}", scopes: []string{contents}, guard: all(release, ownAsset)},
		{
			methods: post, path: notesRoute, scopes: []string{contents},
			fields: strings.Fields("tag_name target_commitish previous_tag_name configuration_file_path"),
		},
	},
)

func reads(scopes []string, guard func(call) error, paths ...string) (list []route) {
	for _, path := range paths {
		list = append(list, route{methods: get, path: path, scopes: scopes, guard: guard})
	}
	return list
}

func all(guards ...func(call) error) func(call) error {
	return func(c call) error {
		for _, guard := range guards {
			if err := guard(c); err != nil {
				return err
			}
		}
		return nil
	}
}

func only(parts ...string) func(call) error {
	return func(c call) error {
		if !slices.Contains(parts, c.PathValue("part")) {
			return denied("%s %s is not among its routes; %s", c.Method, ci.Cut(c.URL.Path, 200), ownTokenHint)
		}
		return nil
	}
}

func noForks(c call) error {
	if c.job.Attempt.Trust == ci.TrustUntrusted {
		return denied("a pull request from a fork cannot read releases, because Slipway's account also sees drafts")
	}
	return nil
}

// plainComment refuses a comment that Slipway would take for a command or for its own. It is stricter than the
// code that reads comments, because a forge may trim and normalize the text.
func plainComment(c call) error {
	for line := range strings.FieldsFuncSeq(c.text("body"), func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = strings.TrimSpace(strings.Map(func(r rune) rune {
			if r == 0 || r == '\uFEFF' {
				return -1
			}
			return r
		}, line))
		if decide.OwnComment(line) {
			return denied("a comment cannot have the marker of Slipway's own comments")
		}
		if commands := decide.Commands(line); len(commands) > 0 {
			return denied("a comment cannot have the command %s", commands[0].Name)
		}
	}
	return nil
}

// jobsComment allows a change only of a comment that a job wrote.
func jobsComment(c call) error {
	var old struct {
		Body string
		User struct{ Login string }
	}
	if err := c.s.lookUp(c.request, c.account, "/issues/comments/"+c.PathValue("id"), &old); err != nil {
		return err
	}
	if !strings.EqualFold(old.User.Login, c.account.forge.Account) || decide.OwnComment(old.Body) {
		return denied("it can change only the comments of jobs")
	}
	return nil
}

// reservedName reports whether a status or check could be taken for one of Slipway's, which gates rely on.
func reservedName(name string) bool {
	return strings.HasPrefix(strings.TrimLeftFunc(strings.ToLower(name), func(r rune) bool { return r <= ' ' || r > '~' }), "slipway")
}

func foreignName(field string) func(call) error {
	return func(c call) error {
		if reservedName(c.text(field)) {
			return denied("names of statuses and checks that start with slipway are reserved")
		}
		return nil
	}
}

func jobsCheck(c call) error {
	var old struct{ Name string }
	if err := c.s.lookUp(c.request, c.account, "/check-runs/"+c.PathValue("id"), &old); err != nil {
		return err
	}
	if old.Name == "" || reservedName(old.Name) {
		return denied("it cannot change Slipway's own checks")
	}
	return nil
}

// release checks the tags of a release, which the forge creates if they do not exist.
func release(c call) error {
	var tags []string
	if id := c.PathValue("id"); id != "" {
		var old struct {
			Tag string `json:"tag_name"`
		}
		if err := c.s.lookUp(c.request, c.account, "/releases/"+id, &old); err != nil {
			return err
		}
		tags = append(tags, old.Tag)
	}
	if _, named := c.fields["tag_name"]; named || len(tags) == 0 {
		tags = append(tags, c.text("tag_name"))
	}
	return mayRelease(c, slices.Compact(tags)...)
}

func mayRelease(c call, tags ...string) error {
	for _, tag := range tags {
		ref := forge.TagPrefix + tag
		if !forge.IsRef(ref) || strings.HasPrefix(tag, "refs/") || strings.HasPrefix(tag, "-") {
			return ci.Errorf(ci.Invalid, "%q is not the name of a tag", ci.Cut(tag, 80))
		}
		_, err := c.account.client.Commit(c.Context(), c.grant.link.Name, ref)
		missing := errors.Is(err, forge.ErrNotFound)
		switch {
		case err != nil && !missing:
			return err
		case protected(c.view, c.grant.link, ref) && (missing || c.job.Attempt.Trust != ci.TrustProtected):
			return denied("%s is protected: only a protected run can release it, and only once the tag exists", ref)
		case missing && c.Method != http.MethodDelete:
			if err := c.s.record(c.request, update{ref: ref}); err != nil {
				return err
			}
		}
	}
	return nil
}
