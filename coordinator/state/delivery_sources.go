package state

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[BindService](4) }

// SourceOf returns the link that a service belongs to, or nil. Until a binding is stored, it is the
// link of the latest protected release, or else the one whose default branch has the service's file.
func (v *View) SourceOf(name string) *promotion.Binding {
	binding := func(link ci.RepoID, src ci.Source) *promotion.Binding {
		if repo := v.Repo(link); repo != nil {
			return new(promotion.BindingOf(repo))
		}
		return &promotion.Binding{Repo: link, URL: src.Repo, AnyDir: true}
	}
	p := v.Pipeline(name)
	if b := p.Source; b != nil {
		if repo := v.Repo(b.Repo); repo != nil { // it may have been renamed
			return new(promotion.BindingOf(repo))
		}
		return b
	}
	for _, r := range v.Releases(name) {
		if r.Trust == ci.TrustProtected && r.Repo != "" {
			return binding(r.Repo, r.Source)
		}
	}
	if p.Rules != nil && p.Rules.DefaultBranch && v.Repo(p.Rules.Repo) != nil {
		return binding(p.Rules.Repo, p.Rules.Source)
	}
	return nil
}

// CheckSource returns why a link may neither release a service nor supply its rules, or nil.
func (v *View) CheckSource(name string, link ci.RepoID) error {
	bound, repo := v.SourceOf(name), v.Repo(link)
	switch {
	case bound == nil || link == "" || link == bound.Repo || repo != nil && bound.Matches(repo):
		return nil
	case repo == nil:
		return ci.Errorf(ci.Forbidden, "service %s belongs to %s, and the repository of this commit is no longer linked", name, bound)
	case repo.Tenant != v.ServiceOwner(name): // the caller reports that the name is taken, which reveals less
		return nil
	}
	return ci.Errorf(ci.Forbidden, "service %s belongs to %s, not to %s; a tenant admin can change that with `slipway service bind`",
		name, bound, promotion.BindingOf(repo))
}

// storeSource stores the binding of a service that has a protected release, so that it
// outlasts the release and the link that it is derived from.
func (x *tx) storeSource(name string) {
	v := x.view()
	if x.t.level.Level < 4 || v.Pipeline(name).Source != nil {
		return
	}
	for _, r := range v.Releases(name) {
		if r.Trust == ci.TrustProtected && r.Repo != "" {
			bound := v.SourceOf(name)
			x.editPipeline(name, func(p *promotion.Pipeline) { p.Source = bound })
			return
		}
	}
}

// foreign reports whether rules are from another link than their service's. Below level 4, only the leader checks.
func (x *tx) foreign(r *promotion.Rules) bool {
	return x.t.level.Level >= 4 && x.view().CheckSource(r.File.Service, r.Repo) != nil
}

// BindService makes a link the only one that may release a service and supply its rules.
// The caller has checked that the actor is an admin of the tenant.
type BindService struct {
	Service string
	Repo    ci.RepoID
}

// Name returns "service.bind".
func (*BindService) Name() string { return "service.bind" }

func (o *BindService) apply(x *tx) error {
	v := x.view()
	repo, err := x.repo(o.Repo)
	if err != nil {
		return err
	}
	if !slices.Contains(v.ServiceNames(repo.Tenant), o.Service) {
		return ci.FieldErrorf(ci.NotFound, "service", "tenant %s has no service %q", repo.Tenant, ci.Cut(o.Service, maxID))
	}
	bound := promotion.BindingOf(repo)
	if stored := v.Pipeline(o.Service).Source; stored != nil && *stored == bound {
		return nil
	}
	entry := ci.AuditEntry{Tenant: repo.Tenant, After: o.Service + " belongs to " + bound.String()}
	old := v.SourceOf(o.Service)
	if old != nil {
		entry.Before = old.String()
	}
	x.editPipeline(o.Service, func(p *promotion.Pipeline) {
		if p.Source = &bound; old != nil && !old.Matches(repo) {
			p.Built = nil // the former source's releases are no longer promoted automatically
		}
	})
	x.record(entry, true)
	return nil
}
