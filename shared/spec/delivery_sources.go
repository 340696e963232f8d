package spec

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// sources reads the key `sources` of a service file.
func (r *serviceReader) sources(n *yaml.Node) {
	r.file.OnlySources = true
	r.file.SourcePaths = r.texts(splitLines(n), "sources", r.sourcePath)
	if len(r.file.SourcePaths) > MaxPatterns {
		r.errorf(n, codeLimit, "name directories", "sources has more than %d patterns", MaxPatterns)
	}
}

func (r *serviceReader) sourcePath(n *yaml.Node, what string) (string, bool) {
	text, ok := r.brief(n, what, maxPattern)
	if !ok {
		return "", false
	}
	clean := path.Clean(strings.TrimLeft(strings.TrimSpace(text), "/"))
	switch {
	case strings.HasPrefix(clean, "!"):
		r.errorf(n, codeValue, "list the files to include, or use .dockerignore", "%s cannot exclude %s", what, short(text))
	case strings.Contains(clean, "${{"):
		r.errorf(n, codeValue, "write the path", "%s cannot have an expression", what)
	case strings.HasPrefix(clean+"/", "../"):
		r.errorf(n, codeValue, "paths start at the repository's root, as in libs/money", "%s: %s is outside the repository", what, short(text))
	case clean == ".":
		r.errorf(n, codeValue, "the service's directory is implied; remove sources to build from the whole context",
			"%s: %s is the whole repository", what, short(text))
	default:
		return r.pattern(n, what, clean)
	}
	return "", false
}

// hiddenGitDir warns if `sources` hides .git from a build of the service that asks for it.
func (r *serviceReader) hiddenGitDir(m *mapping) {
	const argument = "BUILDKIT_CONTEXT_KEEP_GIT_DIR"
	isGitDir := func(pattern string) bool { return strings.TrimSuffix(pattern, "/**") == ".git" }
	if !r.file.OnlySources || r.dir == "." || slices.ContainsFunc(r.file.SourcePaths, isGitDir) {
		return
	}
	builds := []*ci.Build{r.file.Build}
	if r.file.Release != nil && r.workflows[r.file.Release.Workflow] != nil {
		steps := r.workflows[r.file.Release.Workflow].Steps
		for i := range steps {
			builds = append(builds, steps[i].Build)
		}
	}
	for _, b := range builds {
		if b == nil {
			continue
		}
		keeps, _ := strconv.ParseBool(b.Args[argument])
		if keeps {
			r.warnf(m.keys["sources"], codeNoGit, "pass the commit as a build argument, or remove sources",
				"a build of the service sets %s, but sources leaves .git out of its context, so git commands fail there", argument)
		}
	}
}
