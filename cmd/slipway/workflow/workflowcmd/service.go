package workflowcmd

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// ignored reports whether a file in .slipway is named service.yaml and describes no service.
// Nothing reads such a file unless it is named on the command line.
func ignored(file string) bool {
	if filepath.Base(file) != "service.yaml" {
		return false
	}
	text, err := os.ReadFile(file)
	return err == nil && !spec.IsService(file, text)
}

// workflowsBeside returns the workflows next to a service file in .slipway, by name and by
// file name. A workflow that needs includes or has errors is nil. Elsewhere it returns nil.
func workflowsBeside(file string) map[string]*ci.Workflow {
	dir, err := filepath.Abs(filepath.Dir(file))
	if err != nil || file == "-" || filepath.Base(dir) != ".slipway" {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	workflows := map[string]*ci.Workflow{}
	for _, entry := range entries {
		ext := filepath.Ext(entry.Name())
		stem := strings.TrimSuffix(entry.Name(), ext)
		if ext != ".yaml" && ext != ".yml" || stem == "service" {
			continue
		}
		text, _ := os.ReadFile(filepath.Join(dir, entry.Name())) // linting that file reports the error
		w, _ := spec.Parse(text, spec.Options{File: entry.Name()})
		workflows[stem] = w
		if name := spec.WorkflowName(entry.Name(), text); workflows[name] == nil {
			workflows[name] = w
		}
	}
	addActionsWorkflows(workflows, filepath.Dir(dir))
	return workflows
}

// addActionsWorkflows adds a project's GitHub Actions workflows by their paths, and by the names that are still free.
func addActionsWorkflows(workflows map[string]*ci.Workflow, project string) {
	local := spec.IncludeFunc(func(f spec.Include) ([]byte, error) { return os.ReadFile(filepath.Join(project, f.File)) })
	for _, dir := range ci.ActionsDirs() {
		entries, _ := os.ReadDir(filepath.Join(project, dir)) // most projects lack one of them
		for _, entry := range entries {
			file, ext := dir+"/"+entry.Name(), filepath.Ext(entry.Name())
			if ext != ".yaml" && ext != ".yml" {
				continue
			}
			text, _ := os.ReadFile(filepath.Join(project, file)) // linting that file reports the error
			w, _ := actions.Parse(text, spec.Options{File: file, Include: local}, nil)
			for _, name := range []string{file, strings.TrimSuffix(entry.Name(), ext), spec.WorkflowName(file, text)} {
				if _, taken := workflows[name]; !taken {
					workflows[name] = w
				}
			}
		}
	}
}
