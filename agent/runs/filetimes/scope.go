package filetimes

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Scope selects the files whose times follow their contents.
type Scope int

// The scopes.
const (
	None Scope = iota
	TestData
	All
)

// goCommand matches a simple command that does not compare the ages of files.
var goCommand = lazyregexp.New(`^\s*((\w+=[\w./,:=-]*\s+)*` +
	`(go\s+(build|env|mod|telemetry|test|version|vet)|gotestsum|golangci-lint|cd|echo|export|set|tee|#)(\s[^&(\x60]*)?)?$`)

var separators = strings.NewReplacer("2>&1", "", "&&", "\n", ";", "\n", "|", "\n", "\\\n", " ")

// ScopeOf returns the files that can be old without misleading a step.
func ScopeOf(step *ci.Step, grants []ci.ToolCacheGrant) Scope {
	if step.Workspace != "" { // it has times of its own
		return None
	}
	if !slices.ContainsFunc(grants, func(g ci.ToolCacheGrant) bool { return g.Tool == "go" }) {
		return None
	}
	if runsOnlyGo(step.Commands()) {
		return All
	}
	for _, c := range step.Caches {
		holdsModules := c.Path == step.Env["GOMODCACHE"] || strings.HasSuffix(c.Path, "/mod")
		if !holdsModules {
			return None // it may hold outputs that were built from other test data
		}
	}
	return TestData
}

func runsOnlyGo(script string) bool {
	for command := range strings.SplitSeq(separators.Replace(script), "\n") {
		if !goCommand.MatchString(command) {
			return false
		}
	}
	return strings.Contains(script, "test")
}
