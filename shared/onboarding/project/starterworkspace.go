package project

import (
	"path"
	"slices"
	"strings"
)

// npmReinstall replaces `npm ci`, which would delete the packages of the earlier run. That run had the same lock file, so
// `npm install` only repeats the project's own install scripts.
var npmReinstall = []string{
	"if [ -d node_modules ]; then # keep the earlier run's packages",
	"  npm install --no-save",
	"else",
	"  npm ci",
	"fi",
}

// KeepOutput makes the step incremental, in place of a cache for its tool's output, if git ignores that directory.
// ignored gets a path below the inspected directory.
//
// A step that needs another snapshot stays as it is, because a snapshot from another run makes all sources new.
func (t *Starter) KeepOutput(ignored func(dir string) bool) {
	needsSnapshot := slices.ContainsFunc(t.Caches, func(c StarterCache) bool { return c.Snapshot && c.Name != t.outputCache })
	if t.output == "" || needsSnapshot || !ignored(path.Join(t.Dir, t.output)) {
		return
	}
	t.Incremental = true
	t.note("branches start with the %s directory of an earlier run; the default branch builds clean", t.output)
	if t.outputCache != "" {
		t.Caches = slices.DeleteFunc(t.Caches, func(c StarterCache) bool { return c.Name == t.outputCache })
		t.Env = slices.DeleteFunc(t.Env, func(entry string) bool { return strings.HasSuffix(entry, ": /cache/"+t.outputCache) })
	}
	t.Env = append(t.Env, t.outputEnv...)
	install := slices.Index(t.Install, "npm ci")
	if install >= 0 {
		t.Install = slices.Replace(t.Install, install, install+1, npmReinstall...)
	}
}
