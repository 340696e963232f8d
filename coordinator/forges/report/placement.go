package report

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxAncestry bounds a link's cache of which commits contain which.
const maxAncestry = 5000

// placement says how far a commit has come in one environment. Its text has no part that a user
// controls and quotes no failure, because a pull request may be public.
type placement struct {
	key   service.Key
	state forge.State
	text  string
	url   string
}

// ancestry caches whether the first commit of a pair contains the second. That never changes.
type ancestry map[[2]string]bool

// locator finds where one commit of a link runs. It asks the forge which releases contain the commit,
// because their order does not say: a release can be built from any commit.
type locator struct {
	view   *state.View
	repo   *ci.Repo
	commit string
	web    string
	forge  forge.Forge
	known  ancestry
	err    error // of the first lookup that failed
}

// in reports whether a release, which may be nil, contains the commit.
func (l *locator) in(ctx context.Context, r *service.Release) bool {
	if r == nil || r.Repo == "" || r.Source.SHA == "" || l.err != nil {
		return false
	}
	if r.Source.SHA == l.commit {
		return r.Source.SHA == l.commit
	}
	pair := [2]string{r.Source.SHA, l.commit}
	if contains, ok := l.known[pair]; ok {
		return contains
	}
	missing, err := l.forge.Log(ctx, l.repo.Name, r.Source.SHA, l.commit)
	if err != nil && !errors.Is(err, forge.ErrNotFound) {
		l.err = err
		return false
	}
	if len(l.known) >= maxAncestry {
		clear(l.known)
	}
	l.known[pair] = err == nil && len(missing.Commits) == 0
	return l.known[pair]
}

// at returns the placement of the commit at a key.
func (l *locator) at(ctx context.Context, k service.Key) placement {
	v := l.view
	out := placement{key: k, url: fmt.Sprintf("%s/services/%s/environments/%s", l.web, url.PathEscape(k.Service), url.PathEscape(k.Environment))}
	var current *service.Deployment
	serving := &service.Release{}
	if s := v.Service(k); s != nil && s.Current != 0 {
		current = v.Deployment(k, s.Current)
		serving = v.Release(current.Release)
	}
	if l.in(ctx, serving) {
		out.state, out.text = l.running(current)
		return out
	}
	p := l.carrier(ctx, k, serving)
	if p == nil {
		out.state, out.text = forge.StateSkipped, "Not deployed"
		return out
	}
	out.state, out.text = progress(p, current != nil)
	out.url = l.web + "/promotions/" + p.ID
	return out
}

// running describes a commit that a deployment serves.
func (l *locator) running(d *service.Deployment) (forge.State, string) {
	p := l.view.ActivePromotion(d.Key)
	brought := p != nil && p.Deployment == d.Number && p.Ships(l.commit)
	switch {
	case brought && p.State == promotion.RollingBack:
		return forge.StateFailure, "Failed its verification; rolling back"
	case brought && p.Decision.Verify != nil:
		return forge.StateRunning, "Deployed; verifying"
	case d.Verification == service.VerificationFailed && l.view.Release(d.Release).Source.SHA == l.commit:
		return forge.StateFailure, "Running, but failed its verification"
	}
	return forge.StateSuccess, "Running"
}

// carrier returns the promotion that best explains why the commit does not run at a key, or nil.
func (l *locator) carrier(ctx context.Context, k service.Key, serving *service.Release) (best *promotion.Promotion) {
	weight := func(p *promotion.Promotion) int {
		switch {
		case p == nil:
			return 0
		case p.State.Active():
			return 4
		case p.State.Pending():
			return 3
		case p.Deployment != 0:
			return 2
		}
		return 1
	}
	for _, p := range slices.Backward(l.view.Promotions(k)) {
		if weight(p) <= weight(best) {
			continue
		}
		// Asking the forge about every past release would cost a new commit dozens of requests.
		past := p.State.Final() && p.ReleaseNumber <= serving.Number
		if p.Ships(l.commit) || (!past && l.in(ctx, l.view.Release(p.Release))) {
			best = p
		}
	}
	return best
}

// progress describes a promotion whose release does not serve. replaced says that another one does.
func progress(p *promotion.Promotion, replaced bool) (forge.State, string) {
	name := p.ReleaseName()
	served := p.State == promotion.Succeeded || p.State == promotion.RollingBack || p.Failure != ""
	switch {
	case served && !replaced:
		return forge.StateSkipped, "Not deployed"
	case served:
		return forge.StateFailure, name + " was rolled back"
	case p.NeedsApproval():
		return forge.StatePending, name + " needs approval"
	case p.State.Pending():
		return forge.StatePending, name + " is waiting"
	case p.State.Active():
		return forge.StateRunning, name + " is deploying"
	case p.State.Failing():
		return forge.StateFailure, name + " failed to deploy"
	}
	return forge.StateCanceled, fmt.Sprintf("%s is not deployed: %s", name, p.State)
}

// everywhere returns the placements of the commit for each service of the link, in the order of its pipeline.
func (l *locator) everywhere(ctx context.Context) (all []placement) {
	for _, name := range state.ServicesFrom(l.view, l.repo) {
		var environments []string
		if rules := l.view.Pipeline(name).Rules; rules != nil {
			environments = slices.Clone(rules.File.Pipeline)
		}
		for _, p := range l.view.ServicePromotions(name) {
			if p.Key.Sandbox == "" && !slices.Contains(environments, p.Key.Environment) {
				environments = append(environments, p.Key.Environment)
			}
		}
		for _, environment := range environments {
			all = append(all, l.at(ctx, service.Key{Environment: environment, Service: name}))
		}
	}
	return all
}

func (p placement) status(name string) forge.Status {
	return forge.Status{Name: name, State: p.state, Description: p.text, URL: p.url}
}

// placementSection renders where a merge commit runs as Markdown.
func placementSection(commit string, all []placement) string {
	if len(all) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "#### Deployments\n\nMerged as %s\n\n| Service | Environment | Status |\n|---|---|---|\n", commit)
	for _, p := range all[:min(len(all), maxRows)] {
		fmt.Fprintf(&b, "| %s | %s | %s [%s](<%s>) |\n", cell(p.key.Service), cell(p.key.Environment), icons[p.state], p.text, p.url)
	}
	if more := len(all) - maxRows; more > 0 {
		fmt.Fprintf(&b, "| %d more | | |\n", more)
	}
	return b.String() + "\n"
}
