package state

import "github.com/slipway-ci/slipway/shared/ci"

// This file simulates retries of runs with several steps.

// playRetries adds about n entries.
func (g *logGenerator) playRetries(n int) {
	end := len(g.log.Entries) + n
	for len(g.log.Entries) < end {
		g.passTime()
		run := g.createDiamond()
		for range 4 {
			g.endSteps(run)
			g.retry(run)
		}
		g.propose(&CancelRun{Run: run})
	}
}

// createDiamond creates a push's run whose step "ship" may depend on the result of "unit".
func (g *logGenerator) createDiamond() ci.RunID {
	steps := diamond()
	ship := &steps[3]
	ship.If = oneOf(g, "", "steps.unit.result == 'passed'")
	ship.Status = true
	ship.AllowFailure = oneOf(g, nil, []string{"unit"})
	run := ci.Run{
		ID: ci.RunID(g.newID()), Tenant: "shop", Trust: ci.TrustProtected,
		Source:       ci.Source{Repo: g.store.View().Repo("api").URL, SHA: g.commit(), Ref: branchPrefix + "main", Branch: "main"},
		Trigger:      &ci.Trigger{Repo: "api", Event: ci.OnPush, File: "ci.yaml", Check: "ci", PreviousSHA: g.commit()},
		WorkflowHash: g.putWorkflow(&ci.Workflow{Name: "ci", Params: []ci.Param{{Name: "p", Type: ci.ParamString}}, Steps: steps}),
	}
	g.propose(&CreateRun{Run: run, Numbered: true})
	return run.ID
}

// endSteps ends the pending steps in order. It sometimes stops early, so that a retry meets waiting steps.
func (g *logGenerator) endSteps(id ci.RunID) {
	run := g.store.View().Run(id)
	for i, s := range run.Steps {
		if s.State.Terminal() {
			continue
		}
		if g.oneIn(12) {
			return
		}
		end := &EndStep{Run: id, Step: s.ID, Generation: s.Generation}
		switch {
		case run.Workflow.Steps[i].If != "" && g.oneIn(2):
			end.State = ci.StepSkipped
			end.Reason = ci.ReasonIfFalse
		case g.oneIn(2):
			end.State = oneOf(g, ci.StepFailed, ci.StepFailed, ci.StepNotRun)
		default:
			end.State = ci.StepPassed
			end.Result = g.passAttempt(id, s.ID)
		}
		g.propose(end)
	}
	g.propose(&SetRun{Run: id, State: ci.RunFailed})
}

func (g *logGenerator) retry(run ci.RunID) {
	step := oneOf(g, diamond()...).ID
	params := oneOf(g, nil, map[string]string{"p": g.newID()})
	env := oneOf(g, nil, nil, map[string]string{"E": g.newID()})
	op := oneOf[Op](g,
		&RetryRun{Run: run, Mode: RetryFailed, Params: params, Env: env},
		&RetryRun{Run: run, Mode: RetryFrom, From: step, Params: params, Env: env},
		&RetryRun{Run: run, Mode: RetrySteps, Steps: []string{step}, Params: params, Env: env},
		&SkipStep{Run: run, Step: step, Note: "flaky"},
	)
	g.proposeCommand(Command{Key: oneOf(g, "", g.newID()), Actor: user, Op: op})
}
