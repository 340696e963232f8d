package workflowcmd

import (
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// plainPath matches a path that needs no quoting in a shell or a glob.
var plainPath = regexp.MustCompile(`^[\w.][\w./-]*$`)

// missingTests ends the step of a project without tests, which must not pass in their place.
const missingTests = `echo "this workflow runs no tests; add their command to it" >&2; exit 1`

// workflowText builds a workflow file.
type workflowText struct {
	strings.Builder
	// incremental says that a step written so far has that workspace.
	incremental bool
}

func (w *workflowText) line(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }

// fillWorkflow sets the text of a workflow for the project in a directory of the repository, and reports whether it runs tests.
// ignored reports whether git ignores a directory of the repository.
func (f *starterFile) fillWorkflow(found *project.Project, dir, branch string, ignored func(dir string) bool) (tested bool) {
	starters := found.Starters()
	if len(starters) == 0 {
		starters = []*project.Starter{unknownProject()}
	}
	tested = starters[0].HasTests
	for _, language := range found.WithoutStarter() {
		f.Notes = append(f.Notes, "init cannot find or run the tests of "+language+"; add a step for them")
	}

	var w workflowText
	w.line("# Check this file with `slipway lint`. `slipway docs reference/workflow` describes every key.\nversion: 1\n")
	triggers := fmt.Sprintf("on:\n  push:\n    branches: [%s]\n  pull_request:", strconv.Quote(branch))
	if tested {
		w.line("# These events start runs after `slipway repo link`.\n%s\n", triggers)
	} else {
		w.line("# Enable these events once the step runs your tests.\n# %s\n", strings.ReplaceAll(triggers, "\n", "\n# "))
		f.Notes = append(f.Notes, "no tests were found, so no push starts this workflow, and it fails until you add their command")
	}
	w.line("steps:")
	var manifests []string
	for i, id := range stepIDs(starters) {
		s := starters[i]
		s.KeepOutput(func(output string) bool { return ignored(path.Join(dir, output)) })
		w.step(id, s, path.Join(dir, s.Dir), found.Checkout(s))
		manifests = append(manifests, path.Join(s.Dir, s.Manifest))
		if !tested {
			continue
		}
		f.Notes = append(f.Notes, fmt.Sprintf("step %s runs `%s`", id, strings.ReplaceAll(s.Test, "\n", "; ")))
		for _, note := range s.Notes {
			f.Notes = append(f.Notes, "step "+id+": "+note)
		}
	}
	f.summary = strings.Join(manifests, ", ")
	f.text = w.String()
	return tested
}

func unknownProject() *project.Starter {
	return &project.Starter{Image: "debian:bookworm", Manifest: "no known kind of project found", Test: "YOUR-TEST-COMMAND"}
}

// stepIDs names each step after its directory, or at the top after its language.
func stepIDs(starters []*project.Starter) (ids []string) {
	if len(starters) == 1 {
		return []string{"test"}
	}
	uses := map[string]int{}
	for _, s := range starters {
		id := "test-" + s.Language
		if s.Dir != "." {
			id = "test-" + project.Name(s.Dir)
		}
		uses[id]++
		if uses[id] > 1 {
			id += "_" + strconv.Itoa(uses[id])
		}
		ids = append(ids, id)
	}
	return ids
}

func (w *workflowText) step(id string, s *project.Starter, dir string, checkout []string) {
	w.line("  - id: %s\n    image: %s", id, s.Image)
	if s.Incremental {
		if w.incremental {
			w.line("    needs: [] # otherwise it would continue in the workspace of a step above")
		}
		w.line("    workspace: incremental # on branches, the files that git ignores return from an earlier run")
		w.incremental = true
	}
	if len(checkout) > 0 {
		w.line("    checkout: { %s } # without a depth, the tests get all commits and tags", strings.Join(checkout, ", "))
	}
	if len(s.Env) > 0 {
		w.line("    env:\n      %s", strings.Join(s.Env, "\n      "))
	}
	if len(s.Services) > 0 {
		w.line("    services:\n      - %s", strings.Join(s.Services, "\n      - "))
	}
	if len(s.ToolCache) > 0 {
		w.line("    tool_cache: [%s]", strings.Join(s.ToolCache, ", "))
	}
	if len(s.Caches) > 0 {
		w.line("    cache:")
	}
	manifest := path.Join(dir, s.Manifest)
	for _, c := range s.Caches {
		w.line("      - path: /cache/%s", c.Name)
		if plainPath.MatchString(manifest) {
			w.line("        key: %[1]s-${{ hash('%[2]s') }}\n        restore: [%[1]s-]", c.Name, manifest)
		} else {
			w.line("        key: %s", c.Name)
		}
		if !c.Compiled {
			w.line("        remote: true")
		}
		if c.Snapshot {
			w.line("        mode: snapshot")
		} else {
			w.line("        mode: shared")
		}
	}
	var script []string
	switch { // a step starts at the root of the repository
	case dir == "." || dir == "":
	case plainPath.MatchString(dir):
		script = append(script, "cd "+dir)
	default:
		script = append(script, "cd "+shellword.Quote("./"+dir))
	}
	script = append(script, s.Install...)
	if s.HasTests {
		script = append(script, s.Test)
	} else {
		script = append(script, "# Replace the next line with: "+s.Test, missingTests)
	}
	w.line("    run: |\n      %s", strings.ReplaceAll(strings.Join(script, "\n"), "\n", "\n      "))
}
