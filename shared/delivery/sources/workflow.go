package sources

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// child returns the file of the project's workflow that a step starts, or "".
func (p Project) child(step *ci.Step) string {
	if step.Trigger == nil || p.otherDir(step) != "" {
		return ""
	}
	if step.Trigger.Repo != "" || step.Trigger.Tenant != "" {
		if p.ChildDir == nil || p.ChildDir(step.Trigger) == "" {
			return ""
		}
	}
	for _, file := range slices.Sorted(maps.Keys(p.Workflows)) {
		base := path.Base(file)
		if slices.Contains([]string{file, base, strings.TrimSuffix(base, path.Ext(base))}, step.Trigger.Workflow) && ci.ActionsPath(file) == "" {
			return file
		}
	}
	return ""
}

// otherDir returns the directory of the repository's other project whose workflow a step starts, or "".
func (p Project) otherDir(step *ci.Step) string {
	if step.Trigger == nil || p.ChildDir == nil {
		return ""
	}
	dir := p.ChildDir(step.Trigger)
	if dir == path.Clean(p.Dir) {
		return ""
	}
	return dir
}

// Children returns the files of the project's workflows whose results some steps wait for, directly or not.
func (p Project) Children(steps []ci.Step) (files []string) {
	add := func(steps []ci.Step) {
		for i := range steps {
			file := p.child(&steps[i])
			if file != "" && steps[i].Trigger.Wait && !slices.Contains(files, file) {
				files = append(files, file)
			}
		}
	}
	add(steps)
	for i := 0; i < len(files); i++ {
		add(p.Workflows[files[i]].Steps)
	}
	return files
}

// withChildren returns some steps, followed by those of their children.
func (p Project) withChildren(steps []ci.Step) []ci.Step {
	for _, file := range p.Children(steps) {
		steps = slices.Concat(steps, p.Workflows[file].Steps)
	}
	return steps
}

// addBuilds adds what the build steps among some steps read, except for the builds that are known.
func (s *Set) addBuilds(p Project, steps []ci.Step, known []build) error {
	for i := range steps {
		b := steps[i].Build
		if b == nil || slices.Contains(known, buildOf(".", b)) {
			continue
		}
		known = append(slices.Clip(known), buildOf(".", b))
		err := s.addBuild(p, buildOf(".", b), len(b.Sources) == 0)
		if err != nil {
			return err
		}
	}
	return nil
}

// OfWorkflow returns the inputs of a workflow that Of leaves out, because no release is made from
// them: what its builds and those of its children read. It fails only if Read does.
func OfWorkflow(p Project, w *ci.Workflow) (*Set, error) {
	s := &Set{}
	if path.Clean(p.Dir) == "." {
		return s, nil
	}
	return s, s.addBuilds(p, p.withChildren(w.Steps), p.builds())
}
