package spec

const codeChildRef = "child_ref"

// childrenOfOtherCommits warns of a trigger step that looks as if it tested the run's commit, and runs the default branch.
func (p *parser) childrenOfOtherCommits() {
	on := p.w.On
	if on == nil || (on.PullRequest == nil && on.Tag == nil) {
		return
	}
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		child := s.Trigger
		if child == nil || !child.Wait || s.Finally || s.If != "" {
			continue
		}
		if child.Workflow != "" && child.Ref == "" && child.Tenant == "" && child.Repo == "" {
			p.warnf(firstKey(p.steps[i].m, "trigger"), codeChildRef, "set its ref to \"${{ run.sha }}\", or to the branch if that is intended",
				"step %s runs %s on the default branch, so the run of a pull request or tag meets no check and gives no release", s.ID, child.Workflow)
		}
	}
}
