package actions

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/spec"
)

// schemaType is a definition in GitHub's schema.
type schemaType struct {
	Context []string
	OneOf   []string `json:"one-of"`
	Allowed []string `json:"allowed-values"`
	Mapping *struct {
		Properties map[string]any
		Loose      string `json:"loose-value-type"`
	}
	Sequence *struct {
		Item string `json:"item-type"`
	}
	String *struct{ Constant string }
}

func readGitHubs(t *testing.T, name string, out any) {
	t.Helper()
	data, err := os.ReadFile(needs.Cached(t, "actions-clients-1/"+name, ".ci/install/actions-clients"))
	if err == nil {
		err = json.Unmarshal(data, out)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// schemaWalk compiles a file for each key, constant and context that the schema allows anywhere.
type schemaWalk struct {
	t     *testing.T
	types map[string]schemaType
	seen  map[string]bool
	// unsupported has the paths at which the compiler said so.
	unsupported map[string]bool
}

// visit checks a definition. wrap returns a file that has a value at path.
func (w *schemaWalk) visit(name, path string, contexts []string, wrap func(any) any) {
	def := w.types[name]
	contexts = slices.Concat(contexts, def.Context)
	for _, other := range def.OneOf {
		w.visit(other, path, contexts, wrap)
	}
	switch {
	case def.OneOf != nil || strings.Contains(path, "parallel.parallel"):
	case def.Sequence != nil:
		w.visit(def.Sequence.Item, path, contexts, func(v any) any { return wrap([]any{v}) })
	case def.Mapping != nil:
		w.visitMapping(def, path, contexts, wrap)
	case def.String != nil && def.String.Constant != "":
		w.compile(path+"="+def.String.Constant, wrap(def.String.Constant), "unknown event", "unknown type", "unknown permission")
	case def.Allowed != nil:
		for _, value := range def.Allowed {
			w.compile(path+"="+value, wrap(value))
		}
	default:
		w.compile(path, wrap("x"), "unknown event")
		for _, context := range contexts {
			expression := strings.NewReplacer("(0,0)", "()", "(0,MAX)", "()", "(1,255)", "('a')").Replace(context)
			w.compile(path, wrap("${{ "+expression+" }}"), "is not available here")
		}
	}
}

func (w *schemaWalk) visitMapping(def schemaType, path string, contexts []string, wrap func(any) any) {
	properties := def.Mapping.Properties
	for key, property := range properties {
		name, short := property.(string)
		if !short {
			name = textAt(property, "type")
		}
		w.visit(name, path+"."+key, contexts, func(v any) any {
			mapping := object{}
			for other, property := range properties {
				if lookup(property, "required") == true { // these keys select the kind of a job or step
					mapping[other] = "push"
				}
			}
			mapping[key] = v
			return wrap(mapping)
		})
	}
	if def.Mapping.Loose != "" {
		w.visit(def.Mapping.Loose, path+".*", contexts, func(v any) any { return wrap(object{"a": v}) })
	}
}

// compile checks a file as a workflow and as a called one. The file has other mistakes, which do not count.
func (w *schemaWalk) compile(path string, file any, faults ...string) {
	w.seen[path] = true
	text := encode(file)
	for _, src := range []string{text, "{on: push, jobs: {a: {uses: ./.github/workflows/called.yml}}}"} {
		_, problems := Parse([]byte(src), spec.Options{File: ".github/workflows/ci.yml"}, files{"called.yml": text}.read)
		for _, p := range problems {
			if slices.ContainsFunc(append(faults, "unknown key"), func(fault string) bool { return strings.Contains(p.Msg, fault) }) {
				w.t.Errorf("%s: %s", path, p.Msg)
			}
			if p.Code == CodeUnsupported {
				w.unsupported[path] = true
			}
		}
	}
}

func TestGrammarCoversGitHubsSchema(t *testing.T) {
	testkit.Integration(t)
	var schema struct{ Definitions map[string]schemaType }
	readGitHubs(t, "workflow-v1.0.json", &schema)
	w := &schemaWalk{t: t, types: schema.Definitions, seen: map[string]bool{}, unsupported: map[string]bool{}}
	w.visit("workflow-root-strict", "", nil, func(v any) any { return v })
	for _, path := range []string{".jobs.*.steps.parallel.run", ".jobs.*.steps.wait-all", ".jobs.*.services.*.command", ".on.push.tags"} {
		if !w.seen[path] || w.unsupported[path] {
			t.Errorf("%s was not checked, or is not supported", path)
		}
	}
	for _, path := range []string{".run-name", ".jobs.*.cancel-timeout-minutes", ".permissions.drives=read", ".concurrency.queue=max", ".on=issues"} {
		if !w.unsupported[path] {
			t.Errorf("%s has no effect, and is not reported", path)
		}
	}
}

func TestMembersCoverGitHubsContexts(t *testing.T) {
	testkit.Integration(t)
	var contexts object
	readGitHubs(t, "contexts.json", &contexts)
	for context := range members {
		theirs, _ := contexts[context].(object)
		if len(theirs) == 0 {
			t.Errorf("GitHub's list lacks the context %s", context)
		}
		for member := range theirs {
			name := context + "." + strings.ReplaceAll(member, "<service_id>", "db")
			src := "{on: push, jobs: {a: {runs-on: ubuntu-latest, steps: [run: '${{ " + name + " }}']}}}"
			_, problems := Parse([]byte(src), spec.Options{File: "ci.yml"}, nil)
			if slices.ContainsFunc(problems, func(p spec.Problem) bool { return p.Code != CodeUnsupported }) {
				t.Errorf("%s is neither implemented nor named as unsupported: %v", name, problems)
			}
		}
	}
}
