package sources

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestOf(t *testing.T) {
	fromRoot := &ci.Build{Context: "..", Dockerfile: "api/Dockerfile"}
	building := func(context string) map[string]*ci.Workflow {
		return map[string]*ci.Workflow{"api/.slipway/ci.yaml": {Name: "ci", Steps: []ci.Step{{Build: &ci.Build{Context: context}}}}}
	}
	withStep := func(step ci.Step) Project {
		return Project{Workflows: map[string]*ci.Workflow{"api/.slipway/ci.yaml": {Steps: []ci.Step{step}}}}
	}
	for _, c := range []struct {
		name       string
		project    Project
		files      map[string]string
		has, lacks string
	}{
		{name: "a directory is not a prefix of names", has: "api/main api", lacks: "api-v2/main README"},
		{
			name: "a context less its ignore file", project: Project{Service: &service.File{Build: fromRoot}},
			files: map[string]string{"api/Dockerfile": "x", ".dockerignore": "\ufeff# text\r\n/docs/\r\n*.md\r\n!docs/terms\r\napi\r\n.dockerignore"},
			has:   "lib/a lib/a.md docs/terms api/main .dockerignore api/Dockerfile.dockerignore", lacks: "docs/guide README.md",
		},
		{
			name: "the Dockerfile's own ignore file wins", project: Project{Service: &service.File{Build: fromRoot}},
			files: map[string]string{"api/Dockerfile": "x", "api/Dockerfile.dockerignore": "*\n!lib\n!module/pkg", ".dockerignore": "lib"},
			has:   "lib/a module", lacks: "docs/guide .dockerignore",
		},
		{
			name:    "declared sources replace the context",
			project: Project{Service: &service.File{Build: fromRoot, OnlySources: true, SourcePaths: []string{"module/pkg", "go.*", "libs/*/api"}}},
			has:     "module module/pkg/a go.sum libs/x/api/a", lacks: "module/other web/go.sum libs/x/impl/a",
		},
		{name: "a linked Dockerfile may be anywhere", project: Project{Service: &service.File{Build: &ci.Build{Context: "."}}}, has: "shared/Dockerfile"},
		{
			name: "a workflow's build step", project: Project{Workflows: building("images/api")},
			files: map[string]string{"images/api/dockerfile": "x"}, has: "images/api/a", lacks: "images/web/a",
		},
		{name: "a computed context", project: Project{Workflows: building("images/${{ vars.X }}")}, has: "images/web/a", lacks: "docs/a"},
		{
			name: "the sources of a step", has: "lib/a go.sum", lacks: "lib/a.md web/a",
			project: Project{Workflows: map[string]*ci.Workflow{"api/.slipway/ci.yaml": {Steps: []ci.Step{
				{Sources: ci.Filter{"lib", "go.*", "!**/*.md"}},
			}}}},
		},
		{name: "sources that only exclude", project: withStep(ci.Step{Sources: ci.Filter{"!docs"}}), has: "lib/a README", lacks: "docs/guide"},
		{
			name: "what configures a step's checkout", project: withStep(ci.Step{Sources: ci.Filter{"lib/money"}, Checkout: ci.Checkout{LFS: true}}),
			has: ".gitattributes lib/.gitattributes .lfsconfig", lacks: "web/.gitattributes .gitmodules",
		},
		{name: "the files of if_changed", project: withStep(ci.Step{IfChanged: ci.Filter{"lib", "**/*.go", "!**/*.md"}}), has: "lib/a", lacks: "lib/a.md web/a.go"},
		{name: "an included file", project: Project{Includes: []string{"ci/go.yaml"}}, has: "ci/go.yaml", lacks: "ci/node.yaml"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.project.Dir = "api"
			c.project.Read = func(file string) ([]byte, error) {
				if c.files[file] == "" {
					return nil, nil
				}
				return []byte(c.files[file]), nil
			}
			set, err := Of(c.project)
			if err != nil {
				t.Fatal(err)
			}
			for file := range strings.FieldsSeq(c.has) {
				if !set.Has(file) {
					t.Errorf("%s is no source", file)
				}
			}
			for file := range strings.FieldsSeq(c.lacks) {
				if set.Has(file) {
					t.Errorf("%s is a source: %s", file, set.Why(file))
				}
			}
		})
	}
}

func TestUnmatched(t *testing.T) {
	w := &ci.Workflow{Steps: []ci.Step{{ID: "always"}, {ID: "lib", IfChanged: ci.Filter{"vendor/lib/src"}}, {ID: "code", IfChanged: ci.Filter{"!docs"}}}}
	for changed, want := range map[string]string{"docs/guide": "lib code", "vendor/lib/README": "lib", "vendor/lib": ""} {
		got := strings.Join(Unmatched(w, []string{changed}), " ")
		if got != want {
			t.Errorf("a change of %s leaves out %q, want %q", changed, got, want)
		}
	}
}
