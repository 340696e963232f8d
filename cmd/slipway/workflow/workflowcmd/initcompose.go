package workflowcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/compose"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/spec"
)

// addCompose plans the service files of the working directory's Compose project, and reports whether there is one to convert.
func (r *initResult) addCompose(ctx context.Context, found *inspection, gated bool) (bool, error) {
	name := compose.Find(".")
	if name == "" {
		return false, nil
	}
	own, err := os.ReadFile(spec.ServicePath)
	if err == nil && !strings.HasPrefix(string(own), compose.Header) {
		r.Warnings = append(r.Warnings, name+" is not converted, because "+spec.ServicePath+" exists; delete that file to convert it")
		return false, nil
	}
	dir, err := worktree.Open(ctx)
	if err != nil {
		return false, err
	}
	source, err := dir.Source(ctx, false)
	if err != nil {
		return false, err
	}
	deployable := found.Unbuildable == ""
	converted, err := compose.Convert(ctx, compose.Source{Root: dir.Root, Dir: dir.Path, Files: source.Files}, deployable)
	if errors.Is(err, compose.ErrOnlyDependencies) {
		r.Warnings = append(r.Warnings, name+" is not converted, because it does not build this project or run its image; "+
			"add the variables, volumes and databases that the service needs to its service file, as in `resources: { database: { type: postgres } }`")
		return false, nil
	}
	if err != nil {
		return false, cli.Usagef("%v\n`slipway init --no-compose` ignores the Compose file", err)
	}
	for _, f := range converted.Files {
		file := starterFile{Path: f.Path, Notes: f.Notes, text: f.Text}
		if f.Service != "" {
			file.summary = "service " + f.Service
		}
		switch {
		case f.Path == spec.ServicePath:
			file = r.withGate(file, gated)
		case f.Project != nil:
			file = r.withGate(file, r.addTests(ctx, f, dir.Path))
		}
		old, _ := os.ReadFile(f.Path) // it need not exist
		if !r.add(file) && strings.Replace(string(old), releaseLine, "", 1) != f.Text {
			r.Warnings = append(r.Warnings, f.Path+" differs from what "+name+" gives; --force replaces it")
		}
	}
	for _, file := range dir.Below(source.Files, dir.Path) {
		current := slices.ContainsFunc(converted.Files, func(f compose.File) bool { return f.Path == file })
		if current || !strings.HasSuffix(file, spec.ServicePath) {
			continue
		}
		if text, _ := os.ReadFile(file); strings.HasPrefix(string(text), compose.Header) {
			r.Warnings = append(r.Warnings, file+" is from an earlier conversion; `slipway up` deploys it until you delete it")
		}
	}
	r.Warnings = append(r.Warnings, converted.Warnings...)
	r.Compose = &composeResult{Files: converted.Read, Omitted: append([]compose.Omission{}, converted.Omitted...), Secrets: []composeSecret{}}
	for _, secret := range slices.Sorted(maps.Keys(converted.Secrets)) {
		r.Compose.Secrets = append(r.Compose.Secrets, composeSecret{Name: secret, Automatic: converted.Secrets[secret] != ""})
	}
	return true, nil
}

// addTests plans a workflow beside a converted service whose source has tests, and reports whether it has.
// A linked directory runs only its own workflows, so that of the top directory cannot guard the service.
func (r *initResult) addTests(ctx context.Context, f compose.File, prefix string) bool {
	if exists(f.Path) && !r.force {
		return false
	}
	workflow := starterFile{Path: workflowIn(path.Dir(path.Dir(f.Path)))}
	if len(r.adopted) > 0 && !exists(workflow.Path) {
		return false
	}
	tested := workflow.fillWorkflow(f.Project, path.Join(prefix, f.Context), defaultBranch(ctx), ignoredInClones(ctx))
	return tested && r.add(workflow)
}

type composeResult struct {
	Files   []string           `json:"files"`
	Omitted []compose.Omission `json:"omitted"`
	Secrets []composeSecret    `json:"secrets"`
}

type composeSecret struct {
	Name string `json:"name"`
	// Automatic means that `slipway up` stores it in a development environment.
	Automatic bool `json:"automatic"`
}

func (r *composeResult) String() string {
	var b strings.Builder
	fmt.Fprintln(&b, "converted "+strings.Join(r.Files, " and ")+"; `slipway docs reference/generated-files#what-differs-from-compose` lists what differs from Compose in every project")
	omitted := slices.DeleteFunc(slices.Clone(r.Omitted), compose.Omission.General)
	if len(omitted) > 0 {
		fmt.Fprintln(&b, "not carried over:")
	}
	for _, omission := range omitted {
		fmt.Fprintln(&b, "  - "+omission.String())
	}
	if len(r.Secrets) > 0 {
		fmt.Fprintln(&b, "secrets:")
	}
	for _, secret := range r.Secrets {
		if secret.Automatic {
			fmt.Fprintf(&b, "  - %s: `slipway up` stores it in a development environment\n", secret.Name)
		} else {
			fmt.Fprintf(&b, "  - %s: set it with `slipway secret set %[1]s`\n", secret.Name)
		}
	}
	return b.String()
}
