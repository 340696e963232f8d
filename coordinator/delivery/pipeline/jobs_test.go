package pipeline

import (
	"cmp"
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	jobSteps      = `runs-on: ubuntu-latest, steps: [run: "migrate ${{ secrets.DB }}"]`
	productionJob = "ship: { environment: prod, " + jobSteps + " }"
	stagedJobs    = "stage: { environment: beta, " + jobSteps + " }, ship: { needs: stage, environment: prod, " + jobSteps + " }"
)

// jobsBed follows one run of a GitHub Actions workflow.
type jobsBed struct {
	*bed
	run ci.RunID
	key service.Key // of its jobs in prod
}

func (b *bed) startJobs(branch, jobs string, edits ...func(*submit.Request)) jobsBed {
	w, problems := actions.Parse([]byte("on: push\njobs: { "+jobs+" }"), spec.Options{File: ".github/workflows/ship.yml"}, nil)
	b.check(problems.Err())
	j := jobsBed{bed: b}
	edits = slices.Insert(edits, 0, func(r *submit.Request) { r.Workflow = w })
	j.run = b.start("build", branch, b.commit(branch, nil), edits...)
	j.key = service.Key{Environment: "prod", Service: jobService(b.view(), b.view().Run(j.run))}
	j.advance(b.execute)
	return j
}

// advance runs the leader and the given agent until nothing changes.
func (j jobsBed) advance(agent func()) {
	j.until(func() bool { return false }, j.schedule, agent, j.lead, func() {
		for _, environment := range []string{"beta", "prod", "pages"} {
			_, err := j.work(j.Context(), job{key: service.Key{Environment: environment, Service: j.key.Service}})
			j.check(err)
		}
	})
}

func (j jobsBed) wantExecuted(step string, want bool) {
	j.Helper()
	j.advance(j.execute)
	s := j.view().Run(j.run).Step(step)
	if executed := s.Last() != nil && s.Last().Agent != ""; executed != want {
		j.Fatalf("job %s is %s (%s) after the promotions [%s]", step, s.State, s.Message, j.history(j.key))
	}
}

func TestJobWaitsForTheGatesOfItsEnvironment(t *testing.T) {
	for name, c := range map[string]struct {
		rules, branch, jobs string
		executed            bool
	}{
		"no approval":           {rules: "approvals: 1", branch: "main"},
		"default branch":        {rules: "provenance: { ref: default-branch }", branch: "main", executed: true},
		"other branch":          {rules: "provenance: { ref: default-branch }", branch: "topic"},
		"staging is missing":    {rules: "from: beta", branch: "main"},
		"staging has succeeded": {rules: "from: beta", branch: "main", jobs: stagedJobs, executed: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			b.policy("promote: { " + c.rules + " }")
			b.startJobs(c.branch, cmp.Or(c.jobs, productionJob)).wantExecuted("ship", c.executed)
		})
	}
}

func TestAJobFailsWithoutItsEnvironment(t *testing.T) {
	b := currentBed(t, plainFile)
	j := b.startJobs("main", "ship: { environment: '${{ matrix.to }}', "+
		"strategy: { fail-fast: false, matrix: { to: [prod, pages, 'west_1'] } }, "+jobSteps+" }")
	j.wantExecuted("ship-prod", true)
	j.wantExecuted("ship-pages", false)
	b.contains(j.step("ship-pages").Message, "there is no environment pages, so the job's gates are unknown; an administrator can run `slipway env create pages`")
	b.contains(b.view().Run(j.run).Steps[len(b.view().Run(j.run).Steps)-1].Message, "change its `environment`")

	b.must(&state.PutEnvironment{Create: true, Environment: service.Environment{Name: "pages", Tier: service.TierProduction}})
	j.retry("ship-pages")
	j.wantExecuted("ship-pages", true)
}

// deployed returns the commit of the last job that has passed in prod.
func (j jobsBed) deployed() string { return serving(j.view(), j.key).Source.SHA }

func (j jobsBed) commit() string { return j.view().Run(j.run).Source.SHA }

func (j jobsBed) step(id string) *ci.StepRun { return j.view().Run(j.run).Step(id) }

func (j jobsBed) retry(step string) {
	j.check(j.do(&state.RetryRun{Run: j.run, Mode: state.RetrySteps, Steps: []string{step}}))
	j.advance(j.execute)
}

func (j jobsBed) wantDeployed(when string, want jobsBed) {
	j.Helper()
	if j.deployed() != want.commit() {
		j.Fatalf("%s, prod has another commit: %s", when, j.history(j.key))
	}
}

func atCommit(commit string) func(*submit.Request) {
	return func(r *submit.Request) { r.Source.SHA = commit }
}

func TestTheJobOfAnOlderCommitDoesNotDeployLast(t *testing.T) {
	b := currentBed(t, plainFile)
	old := b.commit("main", nil)
	newer := b.startJobs("main", productionJob)
	older := b.startJobs("main", productionJob, atCommit(old))
	older.wantExecuted("ship", false)
	b.contains(older.step("ship").Message, "would remove 1 commit of r1 from prod; a retry of this step deploys it anyway")
	older.wantDeployed("after the older job", newer)

	older.retry("ship")
	older.wantDeployed("after a retry", older)
	next := b.startJobs("main", productionJob)
	b.contains(next.step("ship").Message, "on hold")
	next.wantDeployed("during the hold", older)
	next.retry("ship")
	last := b.startJobs("main", productionJob)
	last.wantDeployed("after the hold", last)
}

func TestARetryOfAJobIsAChoiceOnlyIfItHasPassed(t *testing.T) {
	const failingJob = "probe: { environment: prod, " + jobSteps + " }"
	b := currentBed(t, plainFile)
	passed := b.startJobs("main", failingJob)
	flaky := b.commit("main", nil)
	b.badTests[flaky] = true
	failed := b.startJobs("main", failingJob, atCommit(flaky))
	b.badTests[flaky] = false
	newest := b.startJobs("main", failingJob)
	failed.retry("probe")
	failed.wantDeployed("after a retry of a failed job", newest)
	passed.retry("probe")
	passed.wantDeployed("after a retry of a passed job", passed)
}

func TestEachWorkflowFileHasItsOwnDirection(t *testing.T) {
	b := currentBed(t, plainFile)
	old := b.commit("main", nil)
	b.startJobs("main", productionJob)
	docs := b.startJobs("main", productionJob, atCommit(old), func(r *submit.Request) { r.Workflow.Actions.Files[0].Path = ".github/workflows/docs.yml" })
	docs.wantExecuted("ship", true)
}

func TestAnApprovalLetsTheJobOfAnOlderCommitDeploy(t *testing.T) {
	b := currentBed(t, plainFile)
	old := b.commit("main", nil)
	b.startJobs("main", productionJob)
	b.policy("promote: { approvals: 1 }")
	older := b.startJobs("main", productionJob, atCommit(old))
	p := b.last(older.key)
	b.check(b.Decide(t.Context(), p, "bob", false, p.Decision.Reviewed(), ""))
	older.wantExecuted("ship", true)
}

func TestApprovedJobIsTheDeployment(t *testing.T) {
	b := currentBed(t, plainFile)
	b.policy("promote: { approvals: 1 }")
	j := b.startJobs("main", productionJob)
	b.refuses(b.approve("ann", b.last(j.key)), "ann is an author")
	b.check(b.approve("bob", b.last(j.key)))
	j.wantExecuted("ship", true)
	b.expect(j.key, "r1", "r1 succeeded")

	elsewhere := service.Key{Environment: "beta", Service: j.key.Service}
	_, err := b.Request(b.Context(), Request{Key: elsewhere, Via: promotion.ViaPromote, Release: b.last(j.key).Release, Actor: person("bob")})
	b.refuses(err, "only the jobs of run")
}

func TestCancelingEndsJobAndPromotion(t *testing.T) {
	cancelRun := func(j jobsBed) error { return j.do(&state.CancelRun{Run: j.run}) }
	cancelPromotion := func(j jobsBed) error { return j.Cancel(j.Context(), j.last(j.key), person("bob"), ci.RoleAdmin, "") }
	for name, c := range map[string]struct {
		approved bool
		cancel   func(jobsBed) error
	}{
		"run of a waiting job":       {cancel: cancelRun},
		"run of a queued job":        {cancel: cancelRun, approved: true},
		"promotion of a waiting job": {cancel: cancelPromotion},
		"promotion of a queued job":  {cancel: cancelPromotion, approved: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			b.policy("promote: { approvals: 1 }")
			j := b.startJobs("main", productionJob)
			if c.approved {
				b.check(b.approve("bob", b.last(j.key)))
				j.advance(func() {})
			}
			b.check(c.cancel(j))
			j.advance(func() {})
			j.wantExecuted("ship", false)
			run := b.view().Run(j.run).State
			if !run.Terminal() || run == ci.RunPassed || !b.last(j.key).State.Final() || serving(b.view(), j.key) != nil {
				t.Errorf("the run is %s after the promotions [%s]", run, b.history(j.key))
			}
		})
	}
}

func TestEveryJobOfAMatrixDeploys(t *testing.T) {
	for name, limit := range map[string]string{"at once": "", "one by one": "max-parallel: 1"} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			j := b.startJobs("main", "ship: { environment: prod, strategy: { matrix: { n: [1, 2, 3] }, "+limit+" }, "+jobSteps+" }")
			b.expect(j.key, "r1", "r1 succeeded, r1 succeeded, r1 succeeded")
		})
	}
}

func TestFailedJobFailsItsPromotionWithoutARollback(t *testing.T) {
	b := currentBed(t, plainFile)
	b.startJobs("main", productionJob)
	b.policy("promote: { approvals: 1 }")
	j := b.startJobs("main", "probe: { environment: prod, "+jobSteps+" }")
	b.badTests[b.view().Run(j.run).Source.SHA] = true
	b.check(b.approve("bob", b.last(j.key)))
	j.wantExecuted("probe", true)
	b.expect(j.key, "r1", "r1 succeeded, r2 failed")
}

func TestJobPassesTheGatesOfASecretsOwner(t *testing.T) {
	b := currentBed(t, guardedFile)
	b.setSecret(ci.EnvironmentSecret("prod"), "db", false)
	b.ship(nil)
	b.check(b.approve("bob", b.last(prod)))
	b.settle()
	j := b.startJobs("main", productionJob)
	j.wantExecuted("ship", false)
	b.refuses(b.do(&state.AdmitJob{Step: b.last(j.key).Step}), "must pass the gates")
	b.check(b.approve("bob", b.last(j.key)))
	j.wantExecuted("ship", true)
}

func TestOnlyAnApprovalStartsTheJobsAfterAGate(t *testing.T) {
	const jobs = productionJob + ", between: { needs: ship, " + jobSteps + " }, publish: { needs: between, " + jobSteps + " }"
	for name, c := range map[string]struct {
		only, skip []string
		// afterRejection is what a member does next.
		afterRejection func(ci.RunID) state.Op
		approve        bool
	}{
		"approved":             {approve: true},
		"skipped at the start": {skip: []string{"ship", "between"}},
		"not selected":         {only: []string{"publish"}},
		"skipped later":        {afterRejection: func(id ci.RunID) state.Op { return &state.SkipStep{Run: id, Step: "ship", Note: "n"} }},
		"retried alone": {afterRejection: func(id ci.RunID) state.Op {
			return &state.RetryRun{Run: id, Mode: state.RetrySteps, Steps: []string{"publish"}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := currentBed(t, plainFile)
			b.policy("promote: { approvals: 1 }")
			j := b.startJobs("main", jobs, func(r *submit.Request) {
				r.Only = c.only
				r.Skip = c.skip
			})
			if c.approve {
				b.check(b.approve("bob", b.last(j.key)))
			}
			if c.afterRejection != nil {
				b.check(b.Decide(b.Context(), b.last(j.key), "bob", true, "", "no"))
				j.advance(j.execute)
				b.check(b.do(c.afterRejection(j.run)))
			}
			j.wantExecuted("publish", c.approve)
		})
	}
}

func TestSkippingAJobDoesNotEmptyAnEnvironmentsName(t *testing.T) {
	const jobs = "plan: { outputs: { to: prod }, " + jobSteps + " }, " +
		"ship: { needs: plan, environment: '${{ needs.plan.outputs.to }}', " + jobSteps + " }"
	j := currentBed(t, plainFile).startJobs("main", jobs, func(r *submit.Request) { r.Skip = []string{"plan"} })
	j.wantExecuted("ship", false)
}

func TestInputNamesAnExistingEnvironment(t *testing.T) {
	const text = "on: { workflow_dispatch: { inputs: { to: { type: environment } } } }\n" +
		"jobs: { ship: { environment: '${{ inputs.to }}', " + jobSteps + " } }"
	b := currentBed(t, plainFile)
	w, problems := actions.Parse([]byte(text), spec.Options{}, nil)
	b.check(problems.Err())
	for name, c := range map[string]struct {
		params   map[string]string
		accepted bool
	}{
		"existing": {params: map[string]string{"to": "prod"}, accepted: true},
		"mistyped": {params: map[string]string{"to": "prd"}},
		"empty":    {params: map[string]string{"to": ""}},
		"missing":  {},
	} {
		_, err := b.cfg.Submit(b.Context(), submit.Request{Tenant: "shop", Actor: person("eve"), Workflow: w, Params: c.params})
		if (err == nil) != c.accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
