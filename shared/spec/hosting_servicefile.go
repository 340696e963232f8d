package spec

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// ServicePath is where a repository keeps its service file.
const ServicePath = ".slipway/service.yaml"

// maxServiceBytes limits the stored form of a service file, in which every environment
// has its own copy of the settings.
const maxServiceBytes = 256 << 10

var (
	serviceFileKeys = keySet{
		what: "a service file", extensions: true,
		known: words(`version service sources build release deploy processes jobs notify peers allow egress resources verify environments pipeline`),
		hints: map[string]string{
			"name": "did you mean service?", "image": imageHint, "steps": "steps belong in a workflow; name it under release or verify",
			"services": "a file describes one service", "depends_on": "did you mean peers?",
		},
	}
	releaseKeys = keySet{what: "release", known: words(`workflow image artifacts`)}

	// serviceHints replaces the loader's hints that are specific to workflows.
	serviceHints = map[string]string{
		"a workflow needs at least a list of steps": "it needs at least service and deploy",
		"one file is one workflow":                  "a file describes one service",
		"split the workflow":                        "",
	}
)

const imageHint = "write `build: .` at the top of the file, or name the image with `slipway deploy --image`"

// serviceReader reads a service file.
type serviceReader struct {
	*parser
	file      service.File
	workflows map[string]*ci.Workflow // nil if they are unknown
	dir       string                  // that holds .slipway, from the root of the source; empty if it is unknown
}

// ParseService reads a service file and applies its defaults. The file is nil exactly when
// a problem is an error. Only opt.File is used. It never panics.
func ParseService(src []byte, opt Options) (*service.File, Problems) {
	return parseService(src, opt, nil)
}

// LintService reports the problems of a service file, and checks its references to the
// workflows beside it. A nil workflow exists but could not be read.
func LintService(src []byte, opt Options, workflows map[string]*ci.Workflow) Problems {
	_, problems := parseService(src, opt, workflows)
	return problems
}

func parseService(src []byte, opt Options, workflows map[string]*ci.Workflow) (*service.File, Problems) {
	opt = Options{File: cmp.Or(opt.File, path.Base(ServicePath))}
	if len(src) > service.MaxFileSize {
		p := newParser(src[:service.MaxFileSize], opt)
		p.errorAt(1, 1, codeLimit, "", "the file is larger than %d KiB", service.MaxFileSize>>10)
		return nil, p.finish()
	}
	r := &serviceReader{workflows: workflows}
	valid, problems := parseWith(src, opt, func(p *parser, root *yaml.Node) {
		r.parser = p
		r.read(root)
	})
	for i := range problems {
		if hint, ok := serviceHints[problems[i].Hint]; ok {
			problems[i].Hint = hint
		}
	}
	if valid == nil {
		return nil, problems
	}
	return &r.file, problems
}

// IsService reports whether a file is a service file rather than a workflow. The top-level
// keys decide. If they do not, as after a syntax error, the name does.
func IsService(name string, src []byte) bool {
	p := newParser(src, Options{})
	if root := p.load(); root != nil {
		switch m := p.pairs(root, "the file"); {
		case m.has("service") && m.has("deploy"):
			return true
		case m.has("steps") || m.has("templates"):
			return false
		case m.has("service") || m.has("deploy"):
			return true
		}
	}
	return defaultName(name) == "service"
}

func (r *serviceReader) read(root *yaml.Node) {
	if textBytes(root) > 2*service.MaxFileSize {
		r.errorAt(1, 1, codeAlias, "", "with its aliases the file is larger than %d KiB", 2*service.MaxFileSize>>10)
		return
	}
	m := r.section(root, serviceFileKeys)
	if m == nil {
		return
	}
	if v := m.at("version"); v != nil {
		r.oneOf(v, "version", "1")
	}
	if v := m.at("service"); v != nil {
		r.file.Service, _ = r.label(v, "service")
	} else if m.keys["service"] == nil {
		r.errorf(m.node, codeMissing, "as in service: api", "the file does not name its service")
	}
	if v := m.at("sources"); v != nil {
		r.sources(v)
	}
	if v := m.at("build"); v != nil {
		r.build(m.keys["build"], v)
	}
	if v := m.at("release"); v != nil {
		r.release(v)
	}
	if m.has("build") {
		r.releaseOfBuild(m)
	}
	r.hiddenGitDir(m)
	base := newDraft()
	if v := m.at("deploy"); v != nil {
		r.config(r.section(v, deployKeys), base)
	} else if m.keys["deploy"] == nil {
		r.errorf(m.node, codeMissing, "as in deploy: { port: 8080 }, or deploy: {} for a worker", "the file has no deploy section")
	}
	r.relations(m, base)
	drafts := r.overrides(m.at("environments"), base)
	if v := m.at("resources"); v != nil {
		r.cloudResources(v, base, drafts)
	}
	r.file.Default = r.settle(base.clone())
	for _, d := range drafts {
		if r.file.Environments == nil {
			r.file.Environments = map[string]service.Settings{}
		}
		r.file.Environments[d.name] = r.settle(d)
	}
	r.acrossEnvironments(m, base, drafts)
	if v := m.at("pipeline"); v != nil {
		r.pipeline(v)
	}
	if stored, err := json.Marshal(r.file); err != nil || len(stored) > maxServiceBytes {
		r.errorAt(1, 1, codeLimit, "move long values into the image or into secrets", "the settings of all environments take more than %d KiB", maxServiceBytes>>10)
	}
}

// textBytes is the length of a tree's scalars with aliases expanded. The loader has bounded
// the number of nodes.
func textBytes(n *yaml.Node) int {
	n = deref(n)
	total := len(n.Value)
	for _, c := range n.Content {
		total += textBytes(c)
	}
	return total
}

// section reads a mapping, and points keys of another section to the right one.
func (r *serviceReader) section(n *yaml.Node, set keySet) *mapping {
	hints := map[string]string{}
	for _, place := range []struct {
		keys []string
		hint string
	}{
		{targetKeys.known, "it belongs in an entry of environments"},
		{serviceFileKeys.known, "it belongs at the top of the file"},
		{deployKeys.known, "it belongs in deploy"},
	} {
		for _, key := range place.keys {
			hints[key] = place.hint
		}
	}
	maps.Copy(hints, deployKeys.hints)
	maps.Copy(hints, set.hints)
	set.hints = hints
	return r.mapping(n, set)
}

// label reads the name of a service, environment, volume or resource.
func (r *serviceReader) label(n *yaml.Node, what string) (string, bool) {
	name, ok := r.text(n, what)
	if !ok {
		return "", false
	}
	if err := service.CheckName(what, name); err != nil {
		hint := ""
		if fixed := strings.ToLower(strings.NewReplacer("_", "-", " ", "-", ".", "-").Replace(name)); service.CheckName(what, fixed) == nil {
			hint = "did you mean " + fixed + "?"
		}
		r.errorf(n, codeValue, hint, "%s", err)
		return "", false
	}
	return name, true
}

// workflowName reads a reference to a workflow that a promotion runs. Gates follow the secrets that its
// steps declare, so it cannot be one of GitHub Actions.
func (r *serviceReader) workflowName(n *yaml.Node) string {
	name := r.anyWorkflowName(n)
	if w := r.workflows[name]; w != nil && w.Actions != nil || ci.ActionsPath(name) != "" {
		r.errorf(n, codeValue, "write it as a workflow in .slipway", "%s is a GitHub Actions workflow, which only release can name", short(name))
	}
	return name
}

// anyWorkflowName reads a reference to a workflow: its name, the name of its file, or the path of a GitHub Actions file.
func (r *serviceReader) anyWorkflowName(n *yaml.Node) string {
	name, ok := r.brief(n, "workflow", MaxName)
	if file := ci.ActionsPath(name); file != "" {
		name = file
	} else if ext := path.Ext(name); ext == ".yaml" || ext == ".yml" {
		name = defaultName(name)
	}
	if _, found := r.workflows[name]; ok && r.workflows != nil && !found {
		r.errorf(n, codeValue, r.suggestion(name, slices.Sorted(maps.Keys(r.workflows))), "there is no workflow %s beside this file", short(name))
	}
	return name
}

func (r *serviceReader) release(n *yaml.Node) {
	source := &service.ReleaseSource{}
	r.file.Release = source
	if n.Kind == yaml.ScalarNode {
		source.Workflow = r.anyWorkflowName(n)
		return
	}
	m := r.mapping(n, releaseKeys)
	if v := m.at("workflow"); v != nil {
		source.Workflow = r.anyWorkflowName(v)
	} else if m != nil && m.keys["workflow"] == nil {
		r.errorf(n, codeMissing, "to deploy an existing image, remove release and use `slipway deploy --image`", "release does not name the workflow that builds it")
	}
	w := r.workflows[source.Workflow]
	if v := m.at("image"); v != nil {
		source.Image = r.image(v, use{})
		r.releaseImage(v, source.Image, w)
	}
	if v := m.at("artifacts"); v != nil {
		source.Artifacts = r.texts(v, "artifacts", func(n *yaml.Node, what string) (string, bool) {
			id, ok := r.text(n, what)
			if ok && w != nil && !slices.Contains(selectable(w), id) {
				r.errorf(n, codeUnknownID, r.suggestion(id, selectable(w)), "workflow %s has no step %s", source.Workflow, short(id))
			}
			return id, ok
		})
	}
}

var runValue = regexp.MustCompile(`\bsteps\.([\w-]+)\.outputs\.([\w.-]+)|\bparams\.(\w+)`)

// releaseImage checks the expressions of release.image. If the workflow is unknown, it
// assumes that the outputs, parameters and variables they name exist.
func (r *serviceReader) releaseImage(n *yaml.Node, template string, w *ci.Workflow) {
	if len(template) > expr.MaxSource {
		r.errorf(n, codeLimit, "", "image is longer than %d KiB", expr.MaxSource>>10)
		return
	}
	if w == nil {
		w = &ci.Workflow{Vars: []string{ci.AllNames}}
		for _, ref := range runValue.FindAllStringSubmatch(template, -1) {
			if ref[3] != "" {
				w.Params = append(w.Params, ci.Param{Name: ref[3], Type: ci.ParamString})
			} else if i := slices.IndexFunc(w.Steps, func(s ci.Step) bool { return s.ID == ref[1] }); i >= 0 {
				w.Steps[i].Outputs[ref[2]] = ref[2]
			} else {
				w.Steps = append(w.Steps, ci.Step{ID: ref[1], Outputs: map[string]string{ref[2]: ref[2]}})
			}
		}
	}
	refs, errs := expr.NewEnv(w).Check(expr.Text, template)
	for _, ref := range refs {
		if ref.Root == expr.RootVars {
			checkCopied(r.parser, w, use{node: n, what: "image"}, ref)
		}
	}
	for _, e := range errs {
		r.useError(use{node: n}, e.Off, codeExpr, e.Hint, "image: %s", e.Msg)
	}
}

func (r *serviceReader) pipeline(n *yaml.Node) {
	items := oneOrMore(n)
	if len(items) > maxEnvironments {
		r.errorf(n, codeLimit, "", "more than %d environments", maxEnvironments)
		return
	}
	for _, item := range items {
		name, ok := r.label(item, "environment")
		settings, listed := r.file.Environments[name]
		switch {
		case !ok:
			continue
		case slices.Contains(r.file.Pipeline, name):
			r.errorf(item, codeDuplicate, "", "pipeline has %s twice", name)
		case settings.Sandbox != nil:
			r.errorf(item, codeValue, "remove it from pipeline", "%s holds the sandboxes of pull requests, so releases are not promoted to it", name)
		case !listed:
			unused := slices.DeleteFunc(slices.Sorted(maps.Keys(r.file.Environments)), func(env string) bool {
				return slices.ContainsFunc(items, func(n *yaml.Node) bool { return n.Value == env })
			})
			if near := suggest.Nearest(name, unused); near != "" {
				r.warnf(item, codeValue, "did you mean "+near+"?", "%s is not listed in environments", name)
			}
		}
		r.file.Pipeline = append(r.file.Pipeline, name)
	}
}

// WorkflowName returns the name of the workflow in a file, without validating the rest of it.
func WorkflowName(file string, src []byte) string {
	return cmp.Or(topLevelValue(src, "name"), defaultName(file))
}

// ServiceName returns the name in a service file without validating the rest of it, or "".
func ServiceName(src []byte) string { return topLevelValue(src, "service") }

func topLevelValue(src []byte, key string) string {
	p := newParser(src, Options{})
	if root := p.load(); root != nil {
		if v := p.pairs(root, "the file").at(key); v != nil {
			return v.Value
		}
	}
	return ""
}

// CheckImage validates the image of a release: a reference, or the ID of a local image.
func CheckImage(image string) error {
	if _, err := reference.ParseAnyReference(image); err != nil {
		return ci.FieldErrorf(ci.Invalid, "image", "%q is not an image such as registry.example.com/team/api:1.2: %s", short(image), err)
	}
	return nil
}
