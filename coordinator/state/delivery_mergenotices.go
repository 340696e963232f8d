package state

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// notifyPull sends the event, if any, of a change of a pull request.
func (x *tx) notifyPull(r *ci.Repo, old, p *policy.Pull) {
	about := ci.MergeNotice{Base: p.Base, Number: p.Number, Title: p.Title, Author: p.Author, Head: p.Head, MergeCommit: p.MergeCommit}
	switch {
	case old.State == p.State:
	case p.Mismatch:
		x.notifyMerge(r, ci.NotifyMergeMismatch, about, old, p.Message)
	case p.State == policy.PullMerged:
		x.notifyMerge(r, ci.NotifyMergeCompleted, about, old, p.Message)
	case p.Failed():
		x.notifyMerge(r, ci.NotifyMergeFailed, about, p, p.Message)
	}
}

// notifyMerge adds a notification to the outbox for each receiver of the event. The receivers are those of the policies
// in the verdict of p or, without p, of the policies whose selectors match the queue. A cluster policy sends once,
// with the secrets of the oldest link that it covers.
func (x *tx) notifyMerge(r *ci.Repo, event ci.NotifyEvent, about ci.MergeNotice, p *policy.Pull, message string) {
	v, count, done := x.view(), 0, map[*policy.Policy]bool{}
	for _, link := range v.Links(r) {
		for _, rules := range v.Policies(link.Tenant) {
			if rules.Review == nil || done[rules] || !rules.Covers(link.Tenant) || !selectsQueue(rules, link, about.Base, p) {
				continue
			}
			done[rules] = true
			for _, to := range rules.Review.Notify {
				if len(to.Events) > 0 && !slices.Contains(to.Events, event) {
					continue
				}
				notice := about
				notice.Link, notice.Repo, notice.To = link.ID, link.Name, to
				// One entry can hold several commands for a repository.
				subject := sha256.Sum256(fmt.Appendln(nil, event, about.Base, about.Number))
				id := fmt.Sprintf("%s%012x%.4x%03x", mergeNoticePrefix(r), x.index, subject, count)
				x.t.notifications.put(id, &ci.Notification{
					ID: id, Tenant: link.Tenant, Target: count, Event: event, At: x.stamp.Wall, Merge: &notice,
					Trust: ci.TrustProtected, Message: ci.Cut(message, ci.MaxEventMessage),
					State: ci.NotificationPending, Queued: x.stamp.Cluster, Due: x.stamp.Cluster,
				})
				count++
			}
		}
	}
}

func selectsQueue(rules *policy.Policy, link *ci.Repo, base string, p *policy.Pull) bool {
	if p != nil {
		return slices.Contains(p.Verdict.Policies, rules.String())
	}
	return policy.Matches(rules.Applies.Repos, strings.ToLower(link.Name)) && policy.Matches(rules.Applies.Branches, base)
}

// mergeNoticePrefix starts the IDs of a repository's notifications. No run's ID has an underscore.
func mergeNoticePrefix(r *ci.Repo) string {
	return fmt.Sprintf("mrg_%.8x-", sha256.Sum256([]byte(policy.RepoKey(r))))
}

// MergeNotifications returns the retained notifications about a repository's merge queues, oldest first.
func MergeNotifications(v *View, r *ci.Repo) (list []*ci.Notification) {
	prefix := mergeNoticePrefix(r)
	v.t.notifications.ascend(prefix, func(id string, n *ci.Notification) bool {
		if strings.HasPrefix(id, prefix) {
			list = append(list, n)
		}
		return strings.HasPrefix(id, prefix)
	})
	return list
}
