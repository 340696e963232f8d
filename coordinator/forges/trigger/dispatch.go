package trigger

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Lookup names a workflow in a repository, for a run that a user starts.
type Lookup struct {
	Tenant   ci.TenantID
	URL, Dir string
	Ref      string // a branch, a tag, a full ref or a commit; empty is the default branch
	Workflow string // a file's name, with or without its extension; empty if there is one obvious file
	// LinkedOnly refuses a repository that the tenant has not linked.
	LinkedOnly bool
	// AllTenants says that the caller is not limited to one tenant.
	AllTenants bool
	// Sender names the user in the event of a GitHub Actions workflow.
	Sender string

	// parent is the run whose trigger step looks for the workflow.
	parent *ci.Run
}

// Found is a workflow file that the server has read.
type Found struct {
	File string
	Text []byte
	// Request lacks the parsed workflow and what the user chooses.
	Request submit.Request

	includer *includer
	build    serviceBuild
}

// WithBuild returns the parsed workflow with the build step of the service file, if it is the release workflow.
func (f Found) WithBuild(w *ci.Workflow) (*ci.Workflow, error) { return f.build.complete(f.File, w) }

// Includes returns the function that reads the files that the workflow includes.
func (f Found) Includes(ctx context.Context) spec.IncludeFunc {
	return f.includer.reader(ctx)
}

// Reusable returns the function that reads the workflows that a GitHub Actions workflow calls.
func (f Found) Reusable(ctx context.Context) actions.Reader { return f.includer.reusable(ctx) }

// Find reads a workflow from a repository. Only a linked repository can give a protected
// run; any other is read with plain git and the tenant's own credentials. An error about
// the field "repo" or "ref" means that the server cannot read that.
func (s *Service) Find(ctx context.Context, l Lookup) (Found, error) {
	inDirectory := strings.Contains(l.Workflow, "/") && !strings.Contains("/"+l.Workflow, "/.") // as in services/orders/test
	if l.Dir == "" && inDirectory {
		l.Dir, l.Workflow = path.Split(l.Workflow)
	}
	r, client, head, err := s.open(ctx, l)
	if err != nil {
		return Found{}, err
	}
	paths, err := workflowPaths(ctx, client, r, head.Commit)
	if err != nil {
		return Found{}, links.Explain("repo", err)
	}
	found := Found{includer: newIncluder(&s.cfg, r, client, head.Commit)}
	if found.build, err = readServiceBuild(ctx, found.includer); err != nil {
		return Found{}, err
	}
	if b := found.build; b.standalone() && (l.Workflow != "" || len(native(paths)) == 0) {
		if paths = slices.Insert(paths, len(native(paths)), b.file.Path); l.Workflow == b.file.Name {
			l.Workflow = b.file.Path
		}
	}
	if found.File, err = choose(paths, l.Workflow, workflowDirs(r)+" of commit "+short(head.Commit)); err != nil {
		return Found{}, err
	}
	if found.Text, err = client.ReadFile(ctx, r.Name, head.Commit, found.File, spec.MaxBytes); err != nil {
		return Found{}, links.Explain("workflow", err)
	}
	found.Request = request(r, head, ci.OnDispatch, decide.File{Path: found.File})
	if found.Request.Change, err = describe(ctx, client, r, head); err != nil {
		return Found{}, links.Explain("repo", err)
	}
	if r.ID == "" {
		found.Request.Trust, found.Request.Trigger = ci.TrustMember, nil
	}
	if head.Ref == "" {
		err = s.placeCommit(ctx, client, r, &found.Request)
		if err != nil {
			return Found{}, links.Explain("repo", err)
		}
	}
	inherited := l.parent != nil && l.parent.Source.SHA == head.Commit
	if r.ID != "" && !inherited {
		err = s.distrustDependabot(ctx, client, r, &found.Request)
		if err != nil {
			return Found{}, links.Explain("repo", err)
		}
	}
	if ci.ActionsPath(found.File) != "" {
		source, err := eventSource(ctx, &s.cfg, client, r, l.Sender)
		if err != nil {
			return Found{}, links.Explain("repo", err)
		}
		found.Request.Actions, found.includer.trust = source.Dispatch(found.File, head.Ref), found.Request.Trust
	}
	return found, nil
}

// EachWorkflow calls fn for each workflow file of a linked repository at a ref, and returns the commit.
// The Found has no Request.
func (s *Service) EachWorkflow(ctx context.Context, tenant ci.TenantID, repo, ref string, fn func(Found)) (commit string, _ error) {
	r, client, head, err := s.open(ctx, Lookup{Tenant: tenant, URL: repo, Ref: ref, LinkedOnly: true})
	if err != nil {
		return "", err
	}
	paths, err := workflowPaths(ctx, client, r, head.Commit)
	if err != nil {
		return "", links.Explain("repo", err)
	}
	in := newIncluder(&s.cfg, r, client, head.Commit)
	for i, file := range paths {
		if limit, _ := beyondLimit(paths, i); limit > 0 {
			continue
		}
		text, err := client.ReadFile(ctx, r.Name, head.Commit, file, spec.MaxBytes)
		if err != nil {
			return "", links.Explain("workflow", err)
		}
		fn(Found{File: file, Text: text, includer: in})
	}
	build, err := readServiceBuild(ctx, in)
	if build.standalone() {
		fn(Found{File: build.file.Path, Text: build.text, includer: in})
	}
	return head.Commit, err
}

// open returns the repository of a lookup, its client, and the commit that the ref names.
func (s *Service) open(ctx context.Context, l Lookup) (*ci.Repo, forge.Forge, *ci.Head, error) {
	r, err := s.link(l)
	if err != nil {
		return nil, nil, nil, err
	}
	client, err := s.cfg.Links.Client(ctx, r)
	if err != nil {
		return nil, nil, nil, links.Explain("repo", err)
	}
	info, err := client.Repository(ctx, r.Name)
	if err != nil && r.ID != "" {
		return nil, nil, nil, ci.FieldErrorf(ci.Invalid, "repo", "cannot read %s: %w", r.Name, err)
	}
	if err != nil {
		return nil, nil, nil, ci.FieldErrorf(ci.Invalid, "repo",
			"cannot read %s: %w; a private repository needs `slipway repo link` or `slipway credential`", r.Name, err)
	}
	if r.ID != "" && info.ID != r.ForgeID {
		return nil, nil, nil, ci.Errorf(ci.Conflict, "%s is not the repository that was linked under that name: unlink it and link it again", r.Name)
	}
	r.DefaultBranch, err = links.DefaultBranch(ctx, client, r, info)
	if err != nil {
		return nil, nil, nil, links.Explain("repo", err)
	}
	head := parentHead(l.parent, r, l.Ref)
	if head == nil {
		head, err = resolve(ctx, client, r, l.Ref)
	}
	return r, client, head, err
}

// link returns a copy of the tenant's link to a repository, or an unstored link for plain git.
func (s *Service) link(l Lookup) (*ci.Repo, error) {
	dir, err := links.CleanDir(l.Dir)
	if err != nil {
		return nil, err
	}
	v := s.cfg.Store.View()
	found := slices.DeleteFunc(v.ReposOf(l.Tenant), func(r *ci.Repo) bool { return !links.Matches(v, r, l.URL) })
	if i := slices.IndexFunc(found, func(r *ci.Repo) bool { return r.Dir == dir }); i >= 0 {
		return new(*found[i]), nil
	}
	switch {
	case len(found) == 1 && l.Dir == "":
		return new(*found[0]), nil
	case len(found) > 0:
		var dirs []string
		for _, r := range found {
			dirs = append(dirs, "./"+r.Dir)
		}
		return nil, ci.FieldErrorf(ci.Invalid, "path", "choose a linked directory of %s with --path: %s", found[0].Name, strings.Join(dirs, ", "))
	case l.LinkedOnly:
		return nil, ci.FieldErrorf(ci.NotFound, "repo", "tenant %s has not linked %s", l.Tenant, ci.RedactRepo(l.URL))
	}
	r, err := s.cfg.Links.Locate(l.Tenant, l.URL, links.PlainGit, l.AllTenants)
	if err != nil {
		return nil, ci.FieldErrorf(ci.KindOf(err), "repo", "%w", err)
	}
	r.Dir = dir
	return r, nil
}

// resolve prefers a branch to a tag of the same name. A bare commit has no ref, and so is
// never protected: on a forge it could belong to a fork.
func resolve(ctx context.Context, client forge.Forge, r *ci.Repo, rev string) (*ci.Head, error) {
	candidates := []string{forge.BranchPrefix + rev, forge.TagPrefix + rev}
	switch {
	case rev == "":
		candidates = []string{forge.BranchPrefix + r.DefaultBranch}
	case forge.IsCommit(rev), strings.HasPrefix(rev, forge.BranchPrefix), strings.HasPrefix(rev, forge.TagPrefix):
		candidates = []string{rev}
	}
	for _, ref := range candidates {
		if !forge.IsCommit(ref) && !forge.IsRef(ref) {
			continue
		}
		commit, err := client.Commit(ctx, r.Name, ref)
		switch {
		case errors.Is(err, forge.ErrNotFound):
		case err != nil:
			return nil, links.Explain("repo", err)
		case forge.IsCommit(ref):
			return &ci.Head{Commit: commit.SHA}, nil
		default:
			return &ci.Head{Ref: ref, Commit: commit.SHA}, nil
		}
	}
	return nil, ci.FieldErrorf(ci.NotFound, "ref", "%s has no branch, tag or commit %q", r.Name, ci.Cut(strings.TrimPrefix(candidates[0], forge.BranchPrefix), 100))
}

// native returns the paths before the first of GitHub Actions.
func native(paths []string) []string {
	if i := slices.IndexFunc(paths, func(p string) bool { return ci.ActionsPath(p) != "" }); i >= 0 {
		return paths[:i]
	}
	return paths
}

// choose follows `slipway run` in a work tree: the named file, the only one, or workflow.yaml.
// A file in .slipway comes before one of GitHub Actions.
func choose(paths []string, name, where string) (string, error) {
	if own := native(paths); name == "" && len(own) > 0 {
		paths = own
	}
	var names []string
	for _, p := range paths {
		named := slices.Contains([]string{p, path.Base(p), stem(p), ci.ActionsPath(p)}, name)
		if name == "" && (len(paths) == 1 || path.Base(p) == "workflow.yaml") || name != "" && named {
			return p, nil
		}
		names = append(names, stem(p))
	}
	list := brief(strings.Join(names, ", "))
	switch {
	case len(paths) == 0:
		return "", ci.FieldErrorf(ci.NotFound, "workflow", "there is no workflow in %s; `slipway init` writes one", where)
	case name == "":
		return "", ci.FieldErrorf(ci.Invalid, "workflow", "name one of the workflows in %s: %s", where, list)
	default:
		return "", ci.FieldErrorf(ci.NotFound, "workflow", "there is no workflow %q in %s; there are: %s", ci.Cut(name, 100), where, list)
	}
}
