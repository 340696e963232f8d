package state

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file has the simulated actions on renamed services, failing requests, workspaces and wrong clocks.

// playHandovers adds about n entries.
func (g *logGenerator) playHandovers(n int) {
	end := len(g.log.Entries) + n
	for len(g.log.Entries) < end {
		if g.oneIn(10) {
			g.skew = oneOf(g, 0, 0, 30*24*time.Hour)
		}
		oneOf(g, g.handOver, g.recordRequests, g.promoteOutOfOrder, g.mergePull, g.buildIncrementally, g.startTransfer)(g.store.View())
		g.playPlatform(3)
	}
}

// handOver deploys a service with data, and hands it over to a new name.
func (g *logGenerator) handOver(*View) {
	from := service.Key{Environment: oneOf(g, "beta", "prod"), Service: g.newID()}
	to := service.Key{Environment: from.Environment, Service: g.newID()}
	config := g.serviceConfig()
	g.deployConfig("shop", from, config)
	g.reconcileWithDatabase(from)
	release := g.newID()
	g.propose(releaseOf(release, oneOf[ci.TenantID](g, "shop", "shop", "shop", "bank"), to.Service, config))
	g.propose(&HandOverService{Key: to, From: from.Service, Release: release, Force: g.oneIn(2)})
	if g.oneIn(3) { // before the former name has stopped
		g.propose(&StartDeployment{ID: g.newID(), Key: to, Kind: service.KindDeploy, Release: release})
	}
	g.reconcileWithDatabase(from)
	g.propose(&StartDeployment{ID: g.newID(), Key: to, Kind: service.KindDeploy, Release: release})
	g.reconcileWithDatabase(to)
	g.propose(&RemoveService{Key: to})
	g.reconcileWithDatabase(to)
}

func (g *logGenerator) reconcileWithDatabase(key service.Key) {
	g.reconcile(key)
	g.reconcile(key.Companion("db"))
}

func (g *logGenerator) recordRequests(v *View) {
	s := oneOf(g, v.Services()...)
	if s == nil {
		return
	}
	for range 3 {
		g.propose(&RecordRequests{Key: s.Key, Percent: oneOf(g, 0, 20, 90, 101), Deployment: s.Current, Message: "they succeed"})
	}
}

// promoteOutOfOrder promotes a release whose run has finished late and that lacks other releases, with an approval and a repeated request.
func (g *logGenerator) promoteOutOfOrder(v *View) {
	key := g.serviceKey()
	link := ci.RepoID(key.Service)
	r := releaseOf(g.newID(), tenantOfLink(link), key.Service, service.Config{Replicas: 1})
	r.Release.Repo = link
	r.Release.Trust = ci.TrustProtected
	r.Release.Source = ci.Source{Repo: v.Repo(link).URL, SHA: g.commit()}
	r.Release.Run = oneOf[ci.RunID](g, "early", "late")
	r.Release.Lacks = []int{cmp.Or(g.recentRelease(key), &service.Release{}).Number}
	g.propose(r)
	g.propose(&RecordBuild{Tenant: r.Release.Tenant, Release: r.Release.ID, NewCode: g.oneIn(2)})
	request := promotion.Request{ID: g.newID(), Key: key, Release: r.Release.ID, Via: oneOf(g, promotion.ViaPipeline, promotion.ViaPromote), Requester: "bo"}
	decision := g.decision()
	g.propose(&RequestPromotion{Request: request, Decision: *decision, Own: true, KeepWaiting: true})
	g.propose(&RequestPromotion{Request: request, Repeat: true})
	g.propose(&DecidePromotion{ID: request.ID, User: "ada", Revision: decision.Revision})
	for range 3 {
		g.advancePromotion(g.store.View())
	}
}

// mergePull opens and merges a pull request with a title.
func (g *logGenerator) mergePull(*View) {
	link := oneOf(g, simulatedLinks...)
	pull := ci.PullHead{Number: 3 + g.IntN(4), HeadBranch: "topic", BaseBranch: "main", Author: "ann", Title: g.newID()}
	merged := pull
	merged.Closed = true
	merged.MergeCommit = g.commit()
	for _, p := range []*ci.PullHead{&pull, &merged} {
		old := cmp.Or(g.store.View().Head(link, ci.PullRef(p.Number)), &ci.Head{})
		g.propose(&AdvanceRepo{ID: link, Heads: []ci.Head{{Ref: ci.PullRef(p.Number), Commit: g.commit(), Version: old.Version, Pull: p}}})
	}
}

// buildIncrementally plays a run that can start from an earlier run's workspace, and sometimes retries it with a clean build.
func (g *logGenerator) buildIncrementally(v *View) {
	step := def("s")
	step.Workspace = ci.WorkspaceIncremental
	branch := oneOf(g, "main", "topic", "other")
	run := ci.Run{
		ID: ci.RunID(g.newID()), Tenant: "shop", Trust: oneOf(g, ci.TrustMember, ci.TrustMember, ci.TrustProtected, ci.TrustUntrusted),
		Source:       ci.Source{Repo: v.Repo("api").URL, SHA: g.commit(), Ref: branchPrefix + branch, Branch: branch},
		Trigger:      &ci.Trigger{Repo: "api", Event: ci.OnPush, File: "build.yaml", Check: "build"},
		WorkflowHash: g.putWorkflow(&ci.Workflow{Name: "build", Steps: []ci.Step{step}}),
	}
	g.propose(&CreateRun{Run: run, Numbered: true, IDLead: g.skew})
	if g.store.View().Run(run.ID) == nil {
		return
	}
	g.propose(&EndStep{Run: run.ID, Step: step.ID, Generation: 1, State: ci.StepPassed, Result: g.passAttempt(run.ID, step.ID)})
	g.propose(&SetRun{Run: run.ID, State: ci.RunPassed})
	if g.oneIn(3) {
		g.propose(&RetryRun{Run: run.ID, Mode: RetryFailed, Clean: true})
		g.propose(&CancelRun{Run: run.ID})
	}
}
