package spec

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// BuildStep is the ID of the step that the key `build` of a service file stands for.
const BuildStep = "image"

// serviceBuildKeys are those of a step's `build`, and some of the step itself.
var serviceBuildKeys = keySet{
	what:  "the build of a service",
	known: words(`context dockerfile target args secrets push name platforms resources timeout checkout registry_auth queue tags`),
	hints: buildKeys.hints,
}

// buildsItself reports whether a document is a service file with the key `build`. Parse reads
// such a file as the workflow that builds the service.
func buildsItself(root *yaml.Node) bool {
	has := func(key string) bool {
		for i := 0; i+1 < len(root.Content); i += 2 {
			if root.Content[i].Value == key {
				return true
			}
		}
		return false
	}
	return root.Kind == yaml.MappingNode && has("build") && (has("service") || has("deploy")) && !has("steps")
}

// HasBuild reports whether a text is a service file with the key `build`, valid or not.
func HasBuild(src []byte) bool {
	root := newParser(src, Options{}).load()
	return root != nil && buildsItself(root)
}

// projectDir returns the directory that holds a file's .slipway, relative to the root of the source.
func projectDir(file string) string {
	dir := path.Dir(strings.ReplaceAll(file, `\`, "/"))
	if path.Base(dir) != path.Dir(ServicePath) || outside(dir, false) != "" {
		return "."
	}
	return path.Dir(dir)
}

// build reads the key `build` into the parser's workflow, as one build step.
func (r *serviceReader) build(key, n *yaml.Node) {
	step := &mapping{node: n, keys: map[string]*yaml.Node{}, vals: map[string]*yaml.Node{}}
	options := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line, Column: n.Column}
	context := n
	if n.Kind != yaml.ScalarNode {
		m := r.mapping(n, serviceBuildKeys)
		if m == nil {
			return
		}
		context = cmp.Or(m.at("context"), textNode(n, "."))
		for _, name := range m.list {
			if !slices.Contains(buildKeys.known, name) {
				step.put(m.keys[name], name, m.vals[name])
			} else if name != "context" {
				options.Content = append(options.Content, m.keys[name], m.vals[name])
			}
		}
	}
	options.Content = append(options.Content, textNode(n, "context"), r.rooted(context))
	if r.file.Service != "" && !r.pairs(options, "build").has("name") {
		options.Content = append(options.Content, textNode(n, "name"), textNode(n, r.file.Service))
	}
	if !step.has("timeout") {
		step.put(key, "timeout", textNode(n, "1h"))
	}
	step.put(key, "id", textNode(n, BuildStep))
	step.put(key, "build", options)
	r.defaults, r.w.Name = baseStep(), "build-"+r.file.Service
	r.step(step, 1, false)
	r.graph()
	r.lint()
	if len(r.w.Steps) == 1 && r.w.Steps[0].Build != nil {
		r.file.Build = new(*r.w.Steps[0].Build)
		r.file.Build.Context = context.Value
		r.w.Steps[0].Build.Sources = r.file.BuildSources(r.dir)
	}
}

// rooted returns a context, which a service file gives from its project's directory, from the root of the source.
func (r *serviceReader) rooted(context *yaml.Node) *yaml.Node {
	if context.Kind != yaml.ScalarNode || context.ShortTag() == "!!bool" || context.Value == "" ||
		path.IsAbs(context.Value) || strings.Contains(context.Value, "://") {
		return context // the step reports it
	}
	// An unknown directory may be at any depth.
	return textNode(context, path.Join(cmp.Or(r.dir, strings.Repeat("_/", MaxDepth)), context.Value))
}

// releaseOfBuild makes the step of `build` the source of releases: in the workflow that `release`
// names, or else in the file's own.
func (r *serviceReader) releaseOfBuild(m *mapping) {
	image := "${{ steps." + BuildStep + ".outputs." + ci.BuildOutputRef + " }}"
	source := r.file.Release
	switch {
	case source == nil:
		r.file.Release = &service.ReleaseSource{Workflow: r.w.Name, Image: image}
		r.w.On = buildTriggers()
	case source.Image != "":
		r.errorf(m.keys["release"], codeDuplicate, "remove one of them", "both build and release.image say which image to run")
	default:
		source.Image = image
		if w := r.workflows[source.Workflow]; w != nil {
			if err := canAddBuild(w); err != nil {
				r.errorf(m.keys["build"], codeValue, "", "%s", err)
			}
		}
	}
}

// buildTriggers starts a build for the pushes and pull requests that change the service's sources.
func buildTriggers() *ci.Triggers {
	return &ci.Triggers{
		Push:        &ci.RefTrigger{},
		PullRequest: &ci.PullRequestTrigger{Actions: []string{ci.ActionOpened, ci.ActionSynchronize, ci.ActionReopened}},
	}
}

func canAddBuild(w *ci.Workflow) error {
	const remedy = "move build into that workflow as a step, and set release.image"
	switch {
	case w.Actions != nil:
		return ci.Errorf(ci.Invalid, "build cannot add a step to %s, a GitHub Actions workflow; build the image in a job and set release.image, "+
			"or remove release", w.Name)
	case slices.Contains(selectable(w), BuildStep):
		return ci.Errorf(ci.Invalid, "build adds the step %s to workflow %s, which has one already; rename that step", BuildStep, w.Name)
	case slices.ContainsFunc(w.Steps, func(s ci.Step) bool { return s.Deploy != nil }):
		return ci.Errorf(ci.Invalid, "build would run after the deploy step of workflow %s; %s", w.Name, remedy)
	case len(w.Steps) >= MaxSteps:
		return ci.Errorf(ci.Invalid, "build would give workflow %s more than %d steps", w.Name, MaxSteps)
	}
	return nil
}

// WithBuild returns a copy of a service's release workflow with the step of its service file's
// `build`, which waits for all other steps and continues their workspace. build is that file as Parse reads it.
func WithBuild(w, build *ci.Workflow) (*ci.Workflow, error) {
	if err := canAddBuild(w); err != nil {
		return nil, err
	}
	var earlier []string
	for i := 0; i < len(w.Steps) && !w.Steps[i].Finally; i++ {
		earlier = append(earlier, w.Steps[i].ID)
	}
	added := slices.Clone(build.Steps)
	for i := range added {
		step := &added[i]
		if slices.Contains(selectable(w), step.ID) {
			return nil, ci.Errorf(ci.Invalid, "build adds the step %s to workflow %s, which has one already; rename that step", step.ID, w.Name)
		}
		step.Line = 0
		step.Needs = slices.Concat(earlier, step.Needs)
		err := continueWorkspace(step, w.Steps[:len(earlier)])
		if err != nil {
			return nil, err
		}
	}
	grown := *w
	grown.Steps = slices.Insert(slices.Clone(w.Steps), len(earlier), added...)
	grown.Vars = withVariables(w.Vars, build.Vars...)
	return &grown, nil
}
