package trigger

import (
	"context"
	"errors"
	"path"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// ReadSource reads a file of a run's commit. The path is relative to the linked directory, unless it starts with a slash.
// It returns nil if the commit has no such file, and ci.Unavailable for a failure that may pass.
func (s *Service) ReadSource(ctx context.Context, tenant ci.TenantID, link ci.RepoID, src ci.Source, file string, limit int64) ([]byte, error) {
	r := s.cfg.Store.View().Repo(link)
	if r == nil && path.IsAbs(file) {
		r = s.anyLink(tenant, src.Repo)
	}
	if r == nil {
		var err error
		// Submitting the run has checked that its creator may use a path on the host.
		if r, err = s.link(Lookup{Tenant: tenant, URL: src.Repo, AllTenants: true}); err != nil {
			return nil, err
		}
	}
	client, err := s.cfg.Links.Client(ctx, r)
	if err == nil { // tells a missing commit from a missing file
		_, err = client.Commit(ctx, r.Name, src.SHA)
	}
	if err != nil {
		return nil, links.Explain("repo", err)
	}
	file, fromRoot := strings.CutPrefix(file, "/")
	if !fromRoot {
		file = path.Join(r.Dir, file)
	}
	text, err := client.ReadFile(ctx, r.Name, src.SHA, file, limit)
	if errors.Is(err, forge.ErrNotFound) {
		return nil, nil
	}
	return append([]byte{}, text...), links.Explain("repo", err)
}

// anyLink returns one of a tenant's links to a repository, or nil.
func (s *Service) anyLink(tenant ci.TenantID, url string) *ci.Repo {
	v := s.cfg.Store.View()
	for _, r := range v.ReposOf(tenant) {
		if links.Matches(v, r, url) {
			return r
		}
	}
	return nil
}

// WorkflowAt returns the request for a run of a linked repository's workflow at a commit, for
// a promotion, which is never one of GitHub Actions. The caller sets the trust level.
// It returns ci.Unavailable for a failure that may pass.
func (s *Service) WorkflowAt(ctx context.Context, link ci.RepoID, src ci.Source, name string) (submit.Request, error) {
	r := s.cfg.Store.View().Repo(link)
	if r == nil {
		return submit.Request{}, ci.Errorf(ci.NotFound, "the service's repository is not linked; see `slipway repo link`")
	}
	client, err := s.cfg.Links.Client(ctx, r)
	if err != nil {
		return submit.Request{}, links.Explain("repo", err)
	}
	paths, err := nativePaths(ctx, client, r, src.SHA)
	if err != nil {
		return submit.Request{}, links.Explain("repo", err)
	}
	in := newIncluder(&s.cfg, r, client, src.SHA)
	read := func(file string) (decide.File, error) {
		text, err := client.ReadFile(ctx, r.Name, src.SHA, file, spec.MaxBytes)
		if err != nil {
			return decide.File{}, links.Explain("workflow", err)
		}
		return parse(ctx, file, text, in), nil
	}
	var file decide.File
	chosen, err := choose(paths, name, path.Join(r.Dir, workflowDir)+" of commit "+short(src.SHA))
	if err == nil {
		file, err = read(chosen)
	}
	// A service file may also use the name that the workflow gives itself.
	for i := 0; chosen == "" && i < min(len(paths), maxFiles); i++ {
		if other, failure := read(paths[i]); reconcile.Temporary(failure) {
			return submit.Request{}, failure
		} else if other.Workflow != nil && other.Workflow.Name == name {
			chosen, file, err = paths[i], other, nil
		}
	}
	switch {
	case in.outage != nil:
		return submit.Request{}, ci.Errorf(ci.Unavailable, "%w", in.outage)
	case err != nil:
		return submit.Request{}, err
	case file.Workflow == nil:
		return submit.Request{}, ci.Errorf(ci.Invalid, "%s:%d: %s", chosen, file.Problems[0].Line, file.Problems[0].Message)
	}
	req := request(r, &ci.Head{Commit: src.SHA}, ci.OnPromotion, file)
	req.Source.Ref, req.Source.Branch, req.Source.Tag = src.Ref, src.Branch, src.Tag
	req.Change, err = describe(ctx, client, r, &ci.Head{Commit: src.SHA})
	return req, links.Explain("repo", err)
}
