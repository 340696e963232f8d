package spec

import (
	"maps"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

const (
	codePattern = "suspect_pattern"
	// CodeUnmatchedPath is the code of the warning that needs Options.Files.
	CodeUnmatchedPath = "unmatched_path"

	// maxPatternWork bounds the checks of a file's patterns, in bytes of patterns that are matched.
	// Compiling a pattern counts as compileWork matches.
	maxPatternWork = 32 << 20
	compileWork    = 500
	// maxFileWork is the same for matching the files of the repository.
	maxFileWork = 256 << 20
)

// FileLister lists the files of the repository that a workflow belongs to.
type FileLister interface {
	// ListFiles returns all paths from the root of the repository, or none if they are unknown.
	// Parse calls it at most once, and only for a workflow with a path filter.
	ListFiles() []string
}

// writtenPattern is a pattern of a filter, with its leading ! if it excludes.
type writtenPattern struct {
	text string
	node *yaml.Node
}

// pathFilter is an including pattern that should match a file of the repository.
type pathFilter struct {
	writtenPattern
	kind glob.Kind
	key  string
	// submodules is set for the sources of a step that checks them out.
	submodules bool
}

func filterKind(key string) glob.Kind {
	switch {
	case key == "if_changed", key == "sources":
		return glob.Trees
	case strings.HasPrefix(key, "paths"):
		return glob.Paths
	}
	return glob.Refs
}

// affordPatterns charges the budget for patterns, and reports whether any is left.
func (p *parser) affordPatterns(times int, patterns ...string) bool {
	if p.patternWork <= maxPatternWork {
		p.patternWork += times * glob.Size(patterns...)
	}
	return p.patternWork <= maxPatternWork
}

// mistake warns of a pattern in a syntax that it does not have.
func (p *parser) mistake(n *yaml.Node, what string, kind glob.Kind, pattern string) {
	if p.patternWork <= maxPatternWork && p.firstSight(n, pattern) {
		p.patternWork += compileWork * len(pattern)
		if problem, hint := glob.Mistake(kind, pattern); problem != "" {
			p.warnf(n, codePattern, hint, "%s: %s %s", what, short(n.Value), problem)
		}
	}
}

// lintFilter warns of the patterns that the rest of a filter cancels. mayBeEmpty is set if
// selecting nothing is a way to switch off one half of an event.
func (p *parser) lintFilter(key string, patterns []writtenPattern, mayBeEmpty bool) {
	kind, texts := filterKind(key), make([]string, len(patterns))
	for i, pattern := range patterns {
		texts[i] = pattern.text
	}
	if len(texts) == 0 || len(texts) > MaxPatterns || !p.firstSight(patterns[0].node, key+strings.Join(texts, "\x00")) {
		return
	}
	first := slices.IndexFunc(texts, func(text string) bool { return !strings.HasPrefix(text, "!") })
	if first < 0 && !mayBeEmpty && p.cancels(kind, "**", texts) {
		p.warnf(patterns[0].node, codePattern, "exclude less, or remove the filter", "%s excludes everything", key)
	}
	for i, pattern := range patterns {
		switch text, excludes := strings.CutPrefix(pattern.text, "!"); {
		case excludes && i < first:
			p.warnf(pattern.node, codePattern, "move it to the end: the last pattern that matches decides",
				"%s: %s excludes nothing, because no pattern before it includes", key, short(pattern.text))
		case excludes:
		case p.cancels(kind, text, texts[i+1:]):
			p.warnf(pattern.node, codePattern, "move it after the exclusions: the last pattern that matches decides",
				"%s: everything that %s matches is excluded again", key, short(text))
		case kind != glob.Refs:
			p.pathFilters = append(p.pathFilters, pathFilter{writtenPattern: pattern, kind: kind, key: key})
		}
	}
}

// cancels reports whether the exclusions among later match everything that a pattern does.
func (p *parser) cancels(kind glob.Kind, pattern string, later []string) bool {
	exclusions := slices.DeleteFunc(slices.Clone(later), func(text string) bool { return !strings.HasPrefix(text, "!") })
	if len(exclusions) == 0 || p.patternWork > maxPatternWork {
		return false
	}
	names := glob.Examples(pattern)
	if kind != glob.Refs && path.Ext(pattern) == "" { // it may name a directory
		for _, name := range names {
			names = append(names, name+"/\ue000/\ue000")
		}
	}
	return len(names) > 0 && p.affordPatterns(compileWork+len(names), exclusions...) &&
		!slices.ContainsFunc(names, glob.NewFilter(kind, exclusions).Match)
}

// unmatchedPaths warns of the path patterns that match no file of the repository.
func (p *parser) unmatchedPaths() {
	if p.fileLister == nil || len(p.pathFilters) == 0 {
		return
	}
	files, work := p.repositoryFiles(), 0
	for _, f := range p.pathFilters {
		size := glob.Size(f.text)
		if len(files) == 0 || work+size*len(files) > maxFileWork || !p.affordPatterns(compileWork, f.text) {
			return
		}
		if i := slices.IndexFunc(files, glob.NewFilter(f.kind, []string{f.text}).Match); i >= 0 {
			work += size * i
		} else if work += 4 * size * len(files); !p.warned[warning{f.node.Line, f.node.Column, codePattern}] {
			p.unmatchedPath(f, files)
		}
	}
}

// unmatchedPath warns of a pattern that matches none of the listed files, unless it may match those of a submodule.
func (p *parser) unmatchedPath(f pathFilter, files []string) {
	hasSubmodules := slices.Contains(files, ".gitmodules")
	module := ""
	if hasSubmodules && f.key == "sources" {
		module = submoduleAbove(f.text, files)
	}
	anyDepth := strings.Contains(strings.TrimSuffix(f.text, "/**"), "**")
	mayEnter := module != "" || (hasSubmodules && anyDepth)
	switch {
	case f.submodules && mayEnter:
	case module != "":
		p.warnf(f.node, CodeUnmatchedPath, "set checkout: { submodules: true }",
			"sources: %s is inside the submodule %s, which the step does not check out", short(f.node.Value), short(module))
	default:
		p.warnf(f.node, CodeUnmatchedPath, nearestPath(f.text, files), "%s: %s matches no file of the repository", f.key, short(f.node.Value))
	}
}

// submoduleAbove returns a listed path that a pattern uses as a directory, or "". A list has a submodule as one
// path, like a file. A wildcard also matches real files, so there a name with an extension does not count.
func submoduleAbove(pattern string, files []string) string {
	for _, alternative := range glob.Alternatives(pattern) {
		segments := strings.Split(alternative, "/")
		for _, file := range files {
			depth := strings.Count(file, "/") + 1
			if depth >= len(segments) || slices.Contains(segments[:depth], "**") {
				continue
			}
			above := strings.Join(segments[:depth], "/")
			matches, _ := path.Match(above, file) // an invalid pattern is reported elsewhere
			if above == file || (matches && path.Ext(file) == "") {
				return file
			}
		}
	}
	return ""
}

// repositoryFiles returns the paths of Options.Files, or none if they are unknown.
func (p *parser) repositoryFiles() []string {
	if p.fileLister != nil && p.files == nil {
		p.files = new(p.fileLister.ListFiles())
	}
	if p.files == nil {
		return nil
	}
	return *p.files
}

// nearestPath suggests a pattern that matches: with a misspelled name corrected, or in any directory.
func nearestPath(pattern string, files []string) string {
	segments, dir := strings.Split(pattern, "/"), ""
	for i, segment := range segments {
		if strings.ContainsAny(segment, "*?[{") {
			break
		}
		names := map[string]bool{}
		for _, file := range files {
			if rest, ok := strings.CutPrefix(file, dir); ok {
				name, _, _ := strings.Cut(rest, "/")
				names[name] = true
			}
		}
		if !names[segment] {
			if segments[i] = suggest.Nearest(segment, slices.Sorted(maps.Keys(names))); segments[i] != "" {
				return "did you mean " + strings.Join(segments, "/") + "?"
			}
			break
		}
		dir += segment + "/"
	}
	const rooted = "patterns start at the root of the repository"
	anywhere, below := glob.Compile("**/"+pattern), glob.Compile(pattern)
	var parents []string
	for _, file := range files {
		if !anywhere.MatchTree(file) {
			continue
		}
		for parent := path.Dir(file); parent != "."; parent = path.Dir(parent) {
			if below.MatchTree(file[len(parent)+1:]) && !slices.Contains(parents, parent) {
				parents = append(parents, parent)
			}
		}
		if len(parents) > 1 {
			return rooted + "; did you mean " + parents[0] + "/" + pattern + ", or **/" + pattern + " for every directory?"
		}
	}
	if len(parents) == 1 {
		return rooted + "; did you mean " + parents[0] + "/" + pattern + "?"
	}
	return rooted
}
