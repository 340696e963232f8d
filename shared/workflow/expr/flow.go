package expr

import "github.com/slipway-ci/slipway/shared/ci"

// RenderPrompt returns the prompt of a block step.
func RenderPrompt(run *ci.Run, s *ci.Step) (string, error) {
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxWork}}
	prompt := r.text("prompt", s.Block.Prompt)
	return prompt, r.err
}

// RenderChild returns what a trigger step starts.
func RenderChild(run *ci.Run, s *ci.Step) (ci.ChildRun, error) {
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxWork}}
	child := *s.Trigger
	child.Ref, child.Params = r.text("ref", child.Ref), r.textMap("params", child.Params)
	return child, r.err
}

// RenderDeploy returns what a deploy step deploys.
func RenderDeploy(run *ci.Run, s *ci.Step) (ci.DeployStep, error) {
	r := renderer{scope: ForRun(run, s.ID), budget: budget{limit: maxWork}}
	d := *s.Deploy
	d.Environment, d.Image = r.text("environment", d.Environment), r.text("image", d.Image)
	return d, r.err
}
