package upcmd

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// useReleaseBuild gives a service file without `build` the settings of the step that builds its releases.
func (p *plan) useReleaseBuild(home string) error {
	workflow := p.own.Release.Workflow
	step := p.releaseStep()
	if step == nil {
		p.notes = append(p.notes, "the workflow "+workflow+" does not run, and this directory is built as with `build: .`")
		return nil
	}
	refuse := func(reason string) error {
		return cli.Usagef("cannot build %s without the rest of the workflow %s: step %s %s; push the change, or move the build into %s",
			p.name, workflow, step.ID, reason, p.file)
	}
	if len(step.Inputs) > 0 {
		return refuse("needs the artifacts of other steps")
	}
	context, err := filepath.Rel(home, path.Clean(step.Build.Context))
	if err != nil {
		return err
	}
	settings := map[string]any{
		"context": filepath.ToSlash(context), "dockerfile": step.Build.Dockerfile, "target": step.Build.Target,
		"args": step.Build.Args, "secrets": step.Build.Secrets, "registry_auth": step.RegistryAuth, "platforms": step.Build.Platforms,
		"checkout": map[string]bool{"submodules": step.Checkout.Submodules},
	}
	arch := step.Tags[ci.TagArch]
	if arch != "" && !step.Build.PushesIndex() {
		settings["tags"] = map[string]string{ci.TagArch: arch}
	}
	maps.DeleteFunc(settings, func(_ string, value any) bool { return reflect.ValueOf(value).Len() == 0 })
	build, _ := json.Marshal(settings) // plain data
	p.buildYAML = fmt.Sprintf("service: %q\nbuild: %s\ndeploy: {}\n", p.name, build)
	file, problems := spec.ParseService([]byte(p.buildYAML), spec.Options{File: p.file})
	if file == nil {
		return refuse("depends on it (" + problems.Errors()[0].Msg + ")")
	}
	p.own.Build = file.Build
	p.notes = append(p.notes, fmt.Sprintf("the build is step %s of the workflow %s, without its other steps", step.ID, workflow))
	return nil
}

// releaseStep returns the build step that release.image names, or nil.
func (p *plan) releaseStep() *ci.Step {
	dir := path.Dir(p.file)
	entries, _ := os.ReadDir(filepath.Join(p.upload.Tree.Root, dir)) // it holds the service file
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		text, err := os.ReadFile(filepath.Join(p.upload.Tree.Root, name))
		if err != nil || spec.WorkflowName(name, text) != p.own.Release.Workflow {
			continue
		}
		w, _ := spec.Parse(text, spec.Options{File: name})
		if w == nil {
			continue
		}
		for i, step := range w.Steps {
			if step.Build != nil && strings.Contains(p.own.Release.Image, fmt.Sprintf("steps.%s.", step.ID)) {
				return asWritten(w, &w.Steps[i])
			}
		}
	}
	return nil
}

// asWritten gives a step that pushes an index the workspace of its builds.
func asWritten(w *ci.Workflow, step *ci.Step) *ci.Step {
	if step.Build.PushesIndex() {
		first := w.Step(step.Build.Images[0].Step)
		step.Inputs = first.Inputs
		step.Checkout = first.Checkout
	}
	return step
}
