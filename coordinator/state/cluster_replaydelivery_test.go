package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file has the simulated actions on promotions, repositories and sandboxes.

func (g *logGenerator) decision() *promotion.Decision {
	d := &promotion.Decision{Revision: oneOf(g, "one", "one", "two"), Changes: promotion.Changes{Commits: []promotion.Commit{{SHA: g.commit()}}}}
	d.Resumes = g.oneIn(4)
	if g.oneIn(4) {
		d.Verdict.Conditions = []policy.Condition{{Gate: policy.GateApprovals, Why: "0 of 1 approvals", Source: policy.SourceServiceFile}}
	}
	return d
}

func (g *logGenerator) requestPromotion(*View) { g.promote(g.serviceKey()) }

func (g *logGenerator) promote(key service.Key) {
	r := g.recentRelease(key)
	if r == nil {
		return
	}
	request := promotion.Request{ID: g.newID(), Key: key, Release: r.ID, Via: oneOf(g, promotion.ViaPipeline, promotion.ViaPromote), Requester: "bo"}
	g.propose(&RequestPromotion{Request: request, Decision: *g.decision(), Own: true, KeepWaiting: !g.oneIn(4)})
}

func (g *logGenerator) advancePromotion(v *View) {
	p := oneOf(g, v.OpenPromotions()...)
	if p == nil {
		return
	}
	op := &AdvancePromotion{ID: p.ID, From: p.State, Version: p.Version}
	d := v.Deployment(p.Key, p.Deployment)
	switch {
	case g.oneIn(8):
		decide := &DecidePromotion{ID: p.ID, User: "ada", Revision: p.Decision.Revision, Reject: g.oneIn(3), Resumes: oneOf(g, "", "a hold")}
		g.propose(oneOf[Op](g, &CancelPromotion{ID: p.ID}, decide))
		return
	case p.State.Pending() && g.oneIn(8):
		op.To = promotion.Canceled
		op.Supersede = true
	case p.State.Pending():
		op.To = oneOf(g, promotion.Deploying, promotion.Deploying, promotion.Deploying, promotion.Waiting)
		op.Decision = g.decision()
		op.Decision.Reverifies = p.Via == promotion.ViaRollback
		op.Inputs = v.GateInputs(p)
		op.KeepWaiting = !g.oneIn(4)
	case p.RunOf(p.State) != nil && p.RunOf(p.State).ID == "" && g.oneIn(3):
		g.startPromotionRun(p)
		return
	case p.State == promotion.Verifying && !p.VerifyRun.Done:
		op.To = p.State
		op.RunFailure = "it did not start"
	case p.State == promotion.Verifying:
		op.To = oneOf(g, promotion.Succeeded, promotion.Failed, promotion.RollingBack)
	case p.State == promotion.RollingBack:
		op.To = oneOf(g, promotion.RolledBack, promotion.RollbackFailed)
	case d != nil && d.Phase == service.PhaseSucceeded && p.Decision.Reverifies:
		op.To = promotion.Verifying
	case d != nil && d.Phase == service.PhaseSucceeded:
		op.To = oneOf(g, promotion.Succeeded, promotion.Succeeded, promotion.Verifying)
	default:
		op.To = promotion.Failed
	}
	g.propose(op)
	if op.To == promotion.Deploying {
		g.reconcile(p.Key)
	}
}

func (g *logGenerator) startPromotionRun(p *promotion.Promotion) {
	g.playRun(ci.Run{
		Tenant: p.Tenant, Trust: ci.TrustProtected, Environment: p.Key.Environment,
		Target:  &ci.Target{Tenant: p.Tenant, Environment: p.Key.Environment, Service: p.Key.Service, Deployment: p.Deployment, Granted: true},
		Trigger: &ci.Trigger{Repo: ci.RepoID(p.Key.Service), Promotion: &ci.PromotionRun{ID: p.ID, Phase: string(p.State), Service: p.Key.Service}},
	})
}

func (g *logGenerator) changeRepo(v *View) {
	link := v.Repo(oneOf(g, simulatedLinks...))
	delivery := ci.Delivery{
		Repo: link.ID, ID: g.newID(), Kind: ci.DeliveryRef, Sender: oneOf(g, "ann", "bo"), Ref: branchPrefix + oneOf(g, "main", "topic"), Commit: g.commit(),
	}
	other := Dependency{Pull: PullOf(v.Repo(oneOf(g, simulatedLinks...)), 1+g.IntN(2))}
	g.propose(oneOf[Op](g,
		&AddDelivery{Delivery: delivery},
		&RefreshRepo{ID: link.ID, RepoName: oneOf(g, "acme/", "other/") + string(link.Tenant), URL: link.URL, DefaultBranch: "main"},
		&SetBadge{Repo: link.ID, File: "ci.yaml", ID: g.newID()},
		&SetDependencies{Link: link.ID, Number: 1 + g.IntN(2), On: oneOf(g, nil, []Dependency{other})},
		&SetDependencies{Link: link.ID, Number: 1 + g.IntN(2), On: []Dependency{other, {Problem: "no colon", Warning: true}}, Closed: g.oneIn(2)},
	))
}

func (g *logGenerator) movePull(v *View) {
	link := oneOf(g, simulatedLinks...)
	pull := &ci.PullHead{Number: 1 + g.IntN(2), HeadBranch: "topic", BaseBranch: "main", Author: "ann", Commented: !g.oneIn(4), Closed: g.oneIn(3)}
	if pull.Closed {
		pull.MergeCommit = g.commit()
	}
	old := cmp.Or(v.Head(link, ci.PullRef(pull.Number)), &ci.Head{})
	g.propose(&AdvanceRepo{ID: link, Heads: []ci.Head{{Ref: ci.PullRef(pull.Number), Commit: g.commit(), Version: old.Version, Pull: pull}}})
}

// build plays a run of a push or a pull request.
func (g *logGenerator) build(v *View) {
	link := oneOf(g, simulatedLinks...)
	run := ci.Run{
		Tenant: tenantOfLink(link), Trust: ci.TrustProtected,
		Source:  ci.Source{Repo: v.Repo(link).URL, SHA: g.commit(), Ref: branchPrefix + "main", Branch: "main"},
		Trigger: &ci.Trigger{Repo: link, Event: ci.OnPush, File: "ci.yaml", Check: "ci"},
	}
	head := oneOf(g, v.Heads(link)...)
	if head.Open() && g.oneIn(2) {
		run.Trust = ci.TrustMember
		run.Source = ci.Source{Repo: run.Source.Repo, SHA: head.Commit, Ref: head.Ref}
		run.Trigger.Event = ci.OnPullRequest
		run.Trigger.PullRequest = head.Pull.Number
	}
	if g.oneIn(8) {
		run.Manual = slices.Repeat([]ci.ManualInput{{Kind: ci.InputParams, By: user, What: "set p"}}, oneOf(g, 1, maxManualInputs))
	}
	if g.oneIn(8) {
		run.Debug = &ci.DebugRun{Run: "original", Lacks: []string{"secret key"}, Link: run.Trigger}
		run.Trigger = nil
		run.Trust = ci.TrustMember
	}
	g.playRun(run)
}

// playRun creates a run with one step, ends it, and sometimes retries it.
func (g *logGenerator) playRun(run ci.Run) {
	step := def("s")
	step.Secrets = []ci.SecretRef{{Name: "key", Env: "KEY"}}
	step.Secrets = append(step.Secrets, ci.SecretRef{Name: "absent", Env: "ABSENT", Optional: true})
	notify := ci.NotifyTarget{Kind: ci.NotifySlack, Address: "#ci", Secret: "s", Events: []ci.NotifyEvent{ci.NotifyRunFinished}}
	run.ID = ci.RunID(g.newID())
	run.WorkflowHash = g.putWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{step}, Notify: []ci.NotifyTarget{notify}})
	run.Labels = oneOf(g, nil, map[string]string{"ticket": "7"})
	create := &CreateRun{Run: run, Numbered: true, Request: g.commit()}
	g.proposeCommand(Command{Key: oneOf(g, "", g.newID()), Actor: oneOf(g, user, ci.System), Op: create})
	end := &EndStep{Run: run.ID, Step: step.ID, Generation: 1, State: oneOf(g, ci.StepPassed, ci.StepSkipped, ci.StepFailed)}
	if end.State == ci.StepPassed {
		end.Result = g.passAttempt(run.ID, step.ID)
	}
	g.propose(end)
	result := ci.RunPassed
	if end.State == ci.StepFailed {
		result = ci.RunFailed
	}
	g.propose(&SetRun{Run: run.ID, State: result})
	if len(run.Manual) > 0 || g.oneIn(4) {
		g.propose(&RetryRun{Run: run.ID, Mode: RetryFrom, From: step.ID, Env: map[string]string{"E": "1"}})
		g.propose(&CancelRun{Run: run.ID})
	}
	stored := g.store.View().Run(run.ID)
	if stored != nil && g.oneIn(4) {
		g.propose(&ArchiveRuns{Runs: []ArchivedRun{{ID: run.ID, Index: stored.Index}}})
	}
}

func (g *logGenerator) passAttempt(run ci.RunID, step string) ci.AttemptID {
	id := ci.AttemptID(g.newID())
	agent := oneOf(g, g.store.View().Agents()...)
	g.propose(&QueueAttempt{Run: run, Step: step, Attempt: id})
	g.propose(&AssignAttempt{
		Run: run, Step: step, Attempt: id, Agent: agent.ID, AgentName: agent.Name, Zone: "a", SecretVersions: "v1",
		Platform: oneOf(g, "", "linux/arm64"),
	})
	fence := g.store.View().Fence()
	g.propose(&AcceptAttempt{Run: run, Step: step, Attempt: id, Fence: fence, Agent: agent.ID, Incarnation: agent.Incarnation})
	if g.oneIn(4) {
		g.propose(&OpenShell{Run: run, Step: step, Attempt: id, Terminal: g.oneIn(2), Admin: g.oneIn(2), AuditRepeat: g.oneIn(2)})
	}
	cache := ci.CacheResult{Path: "dist", Key: "dist", Name: oneOf(g, "n1", "n2"), Generation: g.Int64N(2), Version: g.newID()}
	if g.oneIn(2) {
		g.propose(&ChooseCacheStart{Run: run, Step: step, Attempt: id, Start: cache})
		item := ProgressItem{Run: run, Step: step, Attempt: id, Fence: fence, Agent: agent.ID, Incarnation: agent.Incarnation, State: ci.AttemptPreparing}
		waiting := item
		waiting.Note = "waiting for a cache"
		item.ClearNote = g.oneIn(2)
		g.propose(&Progress{Items: []ProgressItem{waiting, item}})
	}
	caches := []ci.ToolCacheUse{{Tool: "go", Hits: 2, Misses: 1}}
	g.propose(&ReportAttempt{
		Run: run, Step: step, Attempt: id, Fence: fence, Agent: agent.ID, Incarnation: agent.Incarnation,
		Phase: PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true, ToolCaches: caches,
		Preparation:   []ci.PreparationPart{{Kind: "cache", Name: "node_modules", Bytes: 1 << 20}},
		UnsavedCaches: oneOf(g, nil, []string{"npm"}),
		Caches:        oneOf(g, nil, []ci.CacheResult{cache}),
		Images:        oneOf(g, nil, []ci.ImageResult{{Name: "app:latest", ID: "sha256:1", Pushed: "app@sha256:2"}, {Name: "old:latest"}}),
	})
	return id
}

// previewPull builds a pull request of both links of one repository, and starts their sandboxes.
func (g *logGenerator) previewPull(v *View) {
	pull := &ci.PullHead{Number: 1 + g.IntN(2), Commented: true}
	head := ci.Head{Ref: ci.PullRef(pull.Number), Commit: g.commit(), Pull: pull}
	for _, link := range simulatedLinks[:2] {
		head.Version = cmp.Or(v.Head(link, head.Ref), &ci.Head{}).Version
		g.propose(&AdvanceRepo{ID: link, Heads: []ci.Head{head}})
		g.playRun(ci.Run{
			Tenant: tenantOfLink(link), Source: ci.Source{SHA: head.Commit},
			Trigger: &ci.Trigger{Repo: link, Event: ci.OnPullRequest, Check: "ci", PullRequest: pull.Number},
		})
		build := cmp.Or(g.store.View().Sandbox(link, pull.Number), &Sandbox{}).Queued
		key := service.Key{Environment: "beta", Service: string(link), Sandbox: SandboxName(pull.Number)}
		g.propose(&StartSandbox{Repo: link, PullRequest: pull.Number, Build: build, Key: key, TTL: time.Hour})
	}
}

func (g *logGenerator) changeSandbox(v *View) {
	s := oneOf(g, v.Sandboxes()...)
	if s == nil {
		return
	}
	build := oneOf(g, s.Builds...).Number
	key := service.Key{Environment: "beta", Service: oneOf(g, string(s.Repo), "spare"), Sandbox: SandboxName(s.PullRequest)}
	start := &StartSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Build: build, Key: key, TTL: time.Hour}
	g.propose(oneOf[Op](g, start, start, start,
		&FinishSandboxBuild{Repo: s.Repo, PullRequest: s.PullRequest, Build: build, Error: oneOf(g, "", "it failed")},
		&RemoveSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Reason: "expired"},
	))
}
