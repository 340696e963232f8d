package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxBuildName   = 128
	maxPushTargets = 20
)

var (
	buildKeys = keySet{
		what: "build", known: words(`context dockerfile target args secrets push name platforms`),
		hints: map[string]string{
			"file": "did you mean dockerfile?", "build-args": "did you mean args?", "build_args": "did you mean args?",
			"tags": "did you mean push?", "image": "did you mean name or push?", "path": "did you mean context?",
			"cache_from": "remove it: the layer cache is automatic", "cache-from": "remove it: the layer cache is automatic",
			"platform": "did you mean platforms?",
		},
	}

	// notWithBuild maps the step keys that a build step cannot have to a hint.
	notWithBuild = map[string]string{
		"image": "name the result with build.name", "pull": "a build always checks for newer base images",
		"run": "move it to a step of its own", "command": "move it to a step of its own", "shell": "remove it",
		"executor": "remove it", "docker": "a build step selects its engine itself", "network": "use RUN --network=none",
		"env": "use build.args", "secrets": "use build.secrets", "id_tokens": "remove it", "services": "remove it",
		"outputs": "its outputs are ref, ports and bases", "artifacts": "its result is the image", "cache": "use RUN --mount=type=cache",
		"tests": "remove it", "annotations": "remove it", "completion": "remove it", "s3": "remove it",
		"runs_in": "remove it", "service": "remove it", "sandbox": "remove it", "workdir": "use build.context",
		"sources": "use .dockerignore, or sources in the service file", "skip_if_passed": "remove it: the layer cache is automatic",
		"tool_cache": "use RUN --mount=type=cache in the Dockerfile", "user": "use USER in the Dockerfile",
		"before": "move it to a step of its own", "after": "move it to a step of its own",
	}

	repositoryName  = regexp.MustCompile(`^[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*(/[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*)*$`)
	notAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)
	stageName       = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.-]*$`)
)

// buildReader reads the key build of a step or of a service file.
type buildReader struct {
	*parser
	step int // index, or noStep
}

// readBuildStep reads the keys of a step that has build, and drops the defaults that do not apply to it.
func readBuildStep(p *parser, m *mapping, s *ci.Step, index int) {
	own := m.clone()
	for _, key := range m.list {
		if hint, refused := notWithBuild[key]; refused {
			p.errorf(m.keys[key], codeValue, hint, "a build step cannot have %s", key)
			delete(own.vals, key)
		}
	}
	p.common(own, s, index)
	s.Workdir = ""
	s.User = ""
	if v := m.at("soft_fail"); v != nil {
		s.SoftFail = p.softFail(v)
	}
	if v := m.at("checkout"); v != nil {
		p.checkout(v, &s.Checkout)
	}
	readWorkspace(p, m, s)
	if s.Workspace != "" { // it leaves nothing that could return
		s.Workspace = ci.WorkspaceContinue
	}
	settleIncrementalPaths(p, m, s)
	n := m.at("build")
	if n == nil {
		return // the mapping has reported the missing value
	}
	s.SetBuild(readBuild(p, n, s.ID, index))
	checkPlatformTag(p, m, s)
	if s.Checkout.Disabled && !m.has("inputs") && s.Workspace == "" {
		p.errorf(m.keys["build"], codeValue, "set checkout: true, or name inputs", "step %s has nothing to build: its workspace is empty", s.ID)
	}
}

// readBuild reads a context directory or a mapping. The repository's name derives from name
// unless the mapping sets one. index is the step's, or noStep. The result is never nil.
func readBuild(p *parser, n *yaml.Node, name string, index int) *ci.Build {
	r, b := buildReader{p, index}, &ci.Build{Name: name, Context: "."}
	if !repositoryName.MatchString(name) {
		b.Name = strings.Trim(notAlphanumeric.ReplaceAllString(strings.ToLower(name), "-"), "-")
	}
	if n.Kind == yaml.ScalarNode {
		b.Context = r.context(n)
		return b
	}
	m := p.mapping(n, buildKeys)
	if v := m.at("name"); v != nil {
		b.Name = r.repository(v)
	}
	if v := m.at("context"); v != nil {
		b.Context = r.context(v)
	}
	if v := m.at("dockerfile"); v != nil {
		b.Dockerfile = r.dockerfile(v, b.Context)
	}
	if v := m.at("target"); v != nil {
		var ok bool
		if b.Target, ok = r.selector(v, "target"); ok && !expr.HasTemplate(b.Target) && !stageName.MatchString(b.Target) {
			p.errorf(v, codeValue, "write the name after AS in the Dockerfile", "%q is not the name of a build stage", short(b.Target))
		}
	}
	if v := m.at("args"); v != nil {
		b.Args = r.args(v)
	}
	if v := m.at("secrets"); v != nil {
		b.Secrets = merged(p, v, "secrets", nil, p.texts(v, "secrets", p.secretName), func(name string) string { return name })
	}
	if v := m.at("push"); v != nil {
		if b.Push = p.texts(v, "push", r.pushTarget); len(b.Push) > maxPushTargets {
			p.errorf(v, codeLimit, "", "push has more than %d entries", maxPushTargets)
		}
	}
	if m.has("platforms") {
		b.Platforms = r.platforms(m.at("platforms"))
	}
	return b
}

// selector reads a template that chooses what is built, which a branch's name must not do.
func (r buildReader) selector(n *yaml.Node, what string) (string, bool) {
	return r.template(n, what, use{kind: expr.Text, step: r.step, guarded: true})
}

func (r buildReader) repository(n *yaml.Node) string {
	name, ok := r.brief(n, "name", maxBuildName)
	if ok && !repositoryName.MatchString(name) {
		r.errorf(n, codeValue, "lowercase letters and digits, separated by . _ - or /; use push for a tag or another registry",
			"an image cannot be called %s", short(name))
	}
	return name
}

func (r buildReader) context(n *yaml.Node) string {
	if n.ShortTag() == "!!bool" {
		r.errorf(n, codeType, "as in build: .", "the build context must be a directory, not %s", n.Value)
		return "."
	}
	dir, ok := r.selector(n, "context")
	switch problem := outside(dir, false); {
	case !ok || expr.HasTemplate(dir):
		return dir
	case strings.Contains(dir, "://") || strings.HasPrefix(dir, "git@"):
		r.errorf(n, codeValue, "name a directory of the workspace", "the build context cannot be a URL")
	case problem != "":
		r.errorf(n, codeValue, "name a directory of the workspace", "the build context %s", problem)
	}
	return path.Clean(dir)
}

func (r buildReader) dockerfile(n *yaml.Node, context string) string {
	file, ok := r.selector(n, "dockerfile")
	if !ok || expr.HasTemplate(file) || expr.HasTemplate(context) {
		return file
	}
	if file == "" || path.IsAbs(file) || outside(path.Join(context, file), false) != "" {
		r.errorf(n, codeValue, "it is relative to the context", "dockerfile must be a relative path inside the workspace")
	}
	return file
}

func (r buildReader) args(n *yaml.Node) map[string]string {
	if n.Kind != yaml.MappingNode && n.Kind != yaml.SequenceNode {
		r.errorf(n, codeType, "as in { VERSION: 1.2.3 }", "args must be a mapping, not %s", kindName(n))
		return nil
	}
	if n.Kind == yaml.SequenceNode {
		bare := func(item *yaml.Node) bool { return item.Kind == yaml.ScalarNode && !strings.Contains(item.Value, "=") }
		if i := slices.IndexFunc(oneOrMore(n), bare); i >= 0 {
			r.errorf(oneOrMore(n)[i], codeType, "a build inherits no variables", "an item of args must be NAME=VALUE")
			return nil
		}
	}
	return r.envNamed(n, use{step: r.step}, containerNames)
}

func (r buildReader) pushTarget(n *yaml.Node, what string) (string, bool) {
	if n.ShortTag() == "!!bool" {
		r.errorf(n, codeType, "remove it: the image always goes to the cluster's registry", "push must name repositories, not %s", n.Value)
		return "", false
	}
	target, ok := r.template(n, what, use{kind: expr.Text, step: r.step})
	if !ok || expr.HasTemplate(target) {
		return target, ok
	}
	named, err := reference.ParseNormalizedNamed(target)
	if err != nil {
		r.errorf(n, codeValue, "as in ghcr.io/acme/api:1.2", "cannot push to %s: %s", short(target), err)
	} else if _, pinned := named.(reference.Digested); pinned {
		r.errorf(n, codeValue, "remove the digest", "cannot push to a digest")
	}
	return target, true
}
