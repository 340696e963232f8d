package ci

import (
	"path"
	"slices"
	"strings"
)

// ActionsDirs returns the directories of GitHub Actions workflows, in the order in which a name is looked up after .slipway.
func ActionsDirs() []string { return []string{".github/workflows", ".gitea/workflows"} }

// ActionsPath returns the end of a file's path from one of ActionsDirs on, or "" if the file is in none of them.
func ActionsPath(file string) string {
	for _, dir := range ActionsDirs() {
		if tail := dir + "/" + path.Base(file); file == tail || strings.HasSuffix(file, "/"+tail) {
			return tail
		}
	}
	return ""
}

// NamesWorkflow reports whether name, as a service file has it, means the workflow w of the link, which may be nil. A path
// in one of ActionsDirs means that file. Any other name means the workflows of the first directory that has one with
// that name or file name, so that reading further directories does not change what a name means.
func (r *Repo) NamesWorkflow(name string, w RepoWorkflow) bool {
	if ActionsPath(name) != "" {
		return name == ActionsPath(w.File)
	}
	matches := func(w RepoWorkflow) bool {
		base := path.Base(w.File)
		return name == w.Name || w.File != "" && (name == base || name == strings.TrimSuffix(base, path.Ext(base)))
	}
	rank := func(w RepoWorkflow) int { return slices.Index(ActionsDirs(), path.Dir(ActionsPath(w.File))) }
	hides := func(o RepoWorkflow) bool { return rank(o) < rank(w) && matches(o) }
	return matches(w) && (r == nil || !slices.ContainsFunc(r.Workflows, hides))
}
