package api

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Audit entries are text, and archived ones never change. These patterns read what the state has written.
var (
	promotionStarted = regexp.MustCompile(`^(\S+) (r\d+) to (\S+), promotion (\S+): the gates are open$`)
	countedReviews   = regexp.MustCompile(`approving reviews \(([^)]+)\)`)
)

// shipment is a promotion that has started with a traced commit, in its own release or a later one.
type shipment struct {
	key                        service.Key
	release, promotion, commit string
}

// shipmentsOf returns the shipments among the entries of a commit, oldest first.
func shipmentsOf(entries []*ci.AuditEntry) (list []shipment) {
	for _, e := range slices.Backward(entries) {
		m := promotionStarted.FindStringSubmatch(e.After)
		if m != nil && e.Action == "policy.allow" {
			list = append(list, shipment{key: service.Key{Service: m[1], Environment: m[3]}, release: m[2], promotion: m[4], commit: e.SHA})
		}
	}
	return list
}

// has reports whether an entry is about the shipment's promotion, or about a deployment of its release there.
func (s shipment) has(e *ci.AuditEntry) bool {
	if e.SHA != s.commit {
		return false
	}
	return strings.Contains(e.After, ", promotion "+s.promotion+":") ||
		strings.HasPrefix(e.After, s.key.Service+" "+s.release+" in "+s.key.Environment+", deployment ")
}

func (s *commitSearch) shipped(e *ci.AuditEntry) bool {
	return slices.ContainsFunc(s.shipments, func(each shipment) bool { return each.has(e) })
}

// reviewers returns the users whose reviews a policy counted when it last allowed the merge.
func (s *commitSearch) reviewers() []string {
	for _, e := range s.entries {
		m := countedReviews.FindStringSubmatch(e.Reason)
		if m != nil && e.Action == "policy.allow" && strings.Contains(e.After, " may merge into ") {
			return strings.Split(m[1], ", ")
		}
	}
	return nil
}

// deployments returns the latest shipment of each service and environment, and whether one of the commits runs there now.
func (s *commitSearch) deployments(ctx context.Context, commits []string) (list []*pb.CommitDeployment) {
	for i, each := range s.shipments {
		if slices.ContainsFunc(s.shipments[i+1:], func(later shipment) bool { return later.key == each.key }) {
			continue
		}
		list = append(list, &pb.CommitDeployment{
			Service: each.key.Service, Environment: each.key.Environment, Release: each.release, Promotion: each.promotion,
			Approvers: s.approversAt(each.key), Running: s.running(ctx, each.key, commits),
		})
	}
	return list
}

// approversAt returns the approvers of all shipments to a key. A rollback needs no approval, and erases none.
func (s *commitSearch) approversAt(k service.Key) (users []string) {
	for _, each := range s.shipments {
		if each.key != k {
			continue
		}
		for _, user := range s.approvers(each) {
			if !slices.Contains(users, user) {
				users = append(users, user)
			}
		}
	}
	return users
}

// approvers returns the users whose approvals of a shipment were not voided.
func (s *commitSearch) approvers(of shipment) (users []string) {
	for _, e := range slices.Backward(s.entries) {
		if !of.has(e) {
			continue
		}
		if e.Action == "promotion.void_approval" {
			users = slices.DeleteFunc(users, func(user string) bool { return strings.Contains(e.After, "the approval of "+user+" is void") })
		}
		if e.Action == "promotion.approve" && !slices.Contains(users, e.Actor.Name) {
			users = append(users, e.Actor.Name)
		}
	}
	return users
}

// running returns the name of the release that serves at a key if it contains one of the commits, or "".
func (s *commitSearch) running(ctx context.Context, k service.Key, commits []string) string {
	if !s.visible(s.view.ServiceOwner(k.Service)) { // the name may have a new owner
		return ""
	}
	for _, commit := range commits {
		r := s.api.cfg.Pipelines.Running(ctx, k, commit)
		if r != nil {
			return r.Name()
		}
	}
	return ""
}

// change returns a commit's subject and author as the server has read them from the repository, or nil. A commit in
// the middle of a push has no run, but the promotions that have shipped it list it.
func (s *commitSearch) change(sha string) (found *pb.ChangeSummary) {
	if sha == "" {
		return nil
	}
	s.view.MatchingRuns(s.visible, state.RunFilter{SHA: sha}, "", func(r *ci.Run) bool {
		if r.Change != nil && r.Change.Verified {
			found = wire.Change(r.Source, &ci.Change{Subject: r.Change.Subject, Author: r.Change.Author, Verified: true})
		}
		return found == nil
	})
	if found != nil {
		return found
	}
	for _, svc := range s.view.Pipelines() {
		if !s.visible(s.view.ServiceOwner(svc.Service)) {
			continue
		}
		for _, env := range s.view.Environments() {
			found = s.listedChange(service.Key{Service: svc.Service, Environment: env.Name}, sha)
			if found != nil {
				return found
			}
		}
	}
	return nil
}

// listedChange returns a commit that a promotion to a key adds or removes, or nil.
func (s *commitSearch) listedChange(k service.Key, sha string) *pb.ChangeSummary {
	for _, p := range s.view.Promotions(k) {
		release := s.view.Release(p.Request.Release)
		if release == nil || !s.visible(release.Tenant) {
			continue
		}
		for _, c := range slices.Concat(p.Decision.Changes.Commits, p.Decision.Changes.Removed) {
			if c.SHA == sha {
				return wire.Change(release.Source, ci.NewChange(ci.Change{Subject: c.Subject, Author: c.Author, Verified: true}))
			}
		}
	}
	return nil
}
