package state

import (
	"cmp"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// attributionLevel is the log level from which merged pull requests keep their titles, and deployments their approvers.
const attributionLevel = 9

// noteTitle keeps the title and the author of a merged pull request, whose head expires after a week.
func (x *tx) noteTitle(r *ci.Repo, h *ci.Head) {
	old, ok := x.t.contributions.get(join(contributionLink(r), h.Ref))
	if !ok || h.Pull.MergeCommit == "" || x.t.level.Level < attributionLevel {
		return
	}
	c := *old
	c.Title, c.Author = h.Pull.Title, h.Pull.Author
	x.t.contributions.put(contributionKey(&c), &c)
}

// PullTitle returns the title and the author's login of a merged pull request. Each is empty if it is unknown.
func (v *View) PullTitle(r *ci.Repo, number int) (title, author string) {
	c, ok := v.t.contributions.get(join(contributionLink(r), ci.PullRef(number)))
	if ok {
		title, author = c.Title, c.Author
	}
	h := v.Head(r.ID, ci.PullRef(number))
	if h != nil && h.Pull != nil { // it was merged below attributionLevel
		title, author = cmp.Or(title, h.Pull.Title), cmp.Or(author, h.Pull.Author)
	}
	return title, author
}

func approversOf(p *promotion.Promotion) (users []string) {
	for _, a := range p.Approvals {
		users = append(users, a.User)
	}
	return users
}

// noteApprovers copies the approvers of a promotion to the deployment that it has just started.
func (x *tx) noteApprovers(p *promotion.Promotion) {
	if len(p.Approvals) == 0 || x.t.level.Level < attributionLevel {
		return
	}
	d := *x.view().Deployment(p.Key, p.Deployment)
	d.ApprovedBy = approversOf(p)
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
}

// Approvers returns the users who approved a deployment.
func (v *View) Approvers(d *service.Deployment) []string {
	p := v.Promotion(d.ID)
	if p == nil || len(d.ApprovedBy) > 0 {
		return d.ApprovedBy
	}
	return approversOf(p) // it started below attributionLevel
}
