package merge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// unknown closes gates after an error that will not go away, and returns any other.
func unknown(in *evaluate.PullRequest, err error, gates ...policy.Gate) error {
	if err == nil || reconcile.Temporary(err) {
		return err
	}
	for _, gate := range gates {
		in.Unknown[gate] = ci.Cut(err.Error(), 300)
	}
	return nil
}

func (w *pull) readReviews(
	ctx context.Context, in *evaluate.PullRequest, pr forge.PullRequest, retargets []time.Time, applicable []*policy.Policy,
) error {
	reviews, err := w.forge.Reviews(ctx, w.link.Name, pr.Number)
	access := map[string]evaluate.Review{}
	for _, r := range reviews {
		review, known := access[r.Author.Login]
		if !known && err == nil {
			review, err = w.reviewer(ctx, r.Author)
			access[r.Author.Login] = review
		}
		review.Commit, review.Approved, review.Dismissed = r.Commit, r.Approved, r.Dismissed
		// Within one second the order is unknown, so such a review is void too.
		review.Retargeted = slices.ContainsFunc(retargets, func(at time.Time) bool { return !r.Submitted.After(at) })
		in.Reviews = append(in.Reviews, review)
	}
	if err != nil {
		return unknown(in, err, policy.GateReviews, policy.GateChangeRequests)
	}
	if len(reviews) > 0 && slices.ContainsFunc(applicable, func(p *policy.Policy) bool { return p.Review.NotAuthor }) {
		in.Contributors, err = w.contributors(ctx, pr)
	}
	return unknown(in, err, policy.GateReviews)
}

// reviewer returns the fields of a review that describe its author.
func (w *pull) reviewer(ctx context.Context, user forge.User) (evaluate.Review, error) {
	review := evaluate.Review{Login: user.Login}
	if user.Bot {
		return review, nil
	}
	permission, err := w.forge.Permission(ctx, w.link.Name, user.Login)
	if errors.Is(err, forge.ErrHidden) {
		review.AccessProblem = ci.Cut(strings.TrimPrefix(err.Error(), forge.ErrHidden.Error()+": "), 300)
		return review, nil
	}
	review.Writer = err == nil && permission >= forge.PermissionWrite
	return review, err
}

// contributors combines what the forge remembers with what each link has recorded from deliveries.
func (w *pull) contributors(ctx context.Context, pr forge.PullRequest) (logins []string, _ error) {
	authors, err := w.forge.Contributors(ctx, w.link.Name, pr.Number)
	if err != nil {
		return nil, err
	}
	pushers, err := w.forge.Pushers(ctx, w.link.Name, pr)
	if err != nil {
		return nil, err
	}
	v, listed := w.view(), slices.Concat(authors, pushers, []string{pr.Author.Login})
	for _, link := range v.Links(w.link) {
		logins = union(logins, contributors.Of(v, contributors.Change{Repo: link, PullRequest: pr.Number, Logins: listed}).Logins)
	}
	return logins, nil
}

// announceRetarget makes the triggers process a retarget that they have missed. A poll cannot see
// one that was undone.
func (w *pull) announceRetarget(ctx context.Context, pr forge.PullRequest, baseVersion int) error {
	v := w.view()
	for _, link := range v.Links(w.link) {
		h := v.Head(link.ID, pr.Ref())
		if !h.Open() || !decide.Retargeted(h.Pull, pr.BaseBranch, baseVersion) || v.HasPendingDelivery(link.ID) {
			continue
		}
		d := ci.Delivery{
			Repo: link.ID, ID: fmt.Sprintf("retarget-%d-%d", pr.Number, baseVersion), Kind: ci.DeliveryPullRequest, Event: "retarget",
			PullRequest: pr.Number, Commit: pr.HeadCommit,
		}
		if _, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.AddDelivery{Delivery: d}}); err != nil {
			return err
		}
	}
	return nil
}
