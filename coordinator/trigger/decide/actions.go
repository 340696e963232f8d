package decide

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxMatchWork bounds the bytes of an Actions path filter times the number of changed files. Beyond it the filter counts as matched.
const maxMatchWork = 32 << 20

var skipActions = regexp.MustCompile(`(?i)\[(?:skip actions|actions skip)\]`)

// SkipsActions reports whether a commit message has the marker that asks only GitHub Actions for no runs.
func SkipsActions(message string) bool { return skipActions.MatchString(message) }

// Label returns the shortest name of a workflow file that tells the directories of one link apart: ci.yaml or .github/ci.yml.
func Label(file string) string {
	if p := ci.ActionsPath(file); p != "" {
		return path.Dir(path.Dir(p)) + "/" + path.Base(p)
	}
	return path.Base(file)
}

// PullAction returns the action that starts a workflow for a pull request: the latest that the workflow lists.
func PullAction(w *ci.Workflow, p *ci.PullHead) string {
	for _, action := range slices.Backward(p.Actions) {
		if w.On != nil && w.On.PullRequest != nil && slices.Contains(w.On.PullRequest.Actions, action) {
			return action
		}
	}
	return ci.ActionSynchronize
}

// ignoresOnly reports whether a filter is the compiled form of paths-ignore, which starts from everything.
func ignoresOnly(w *ci.Workflow, f ci.Filter) bool {
	return w.Actions != nil && len(f) > 1 && f[0] == "**" && !includes(f[1:])
}

// matcher returns the function that applies a workflow's filter to a number of names. GitHub's patterns
// are not globs: ? and + repeat the character before them, and braces are text.
func matcher(w *ci.Workflow, kind glob.Kind, f ci.Filter, names int) func(string) bool {
	if w.Actions == nil {
		return glob.NewFilter(kind, f).Match
	}
	if names > 1 && names*len(strings.Join(f, "")) > maxMatchWork {
		return func(string) bool { return true }
	}
	patterns := make([]*regexp.Regexp, len(f))
	for i, text := range f {
		patterns[i] = compilePattern(strings.TrimPrefix(text, "!"))
	}
	otherwise := !includes(f)
	return func(name string) bool {
		for i, p := range slices.Backward(patterns) {
			if p != nil && p.MatchString(name) {
				return !strings.HasPrefix(f[i], "!")
			}
		}
		return otherwise
	}
}

var patternToken = regexp.MustCompile(`(?s)\*\*/?|\[[^\]]+\]|\\.|.`)

// compilePattern translates one of GitHub's filter patterns. An invalid one matches only its own
// text. The result is nil for invalid UTF-8.
func compilePattern(pattern string) *regexp.Regexp {
	translated := patternToken.ReplaceAllStringFunc(pattern, func(token string) string {
		switch {
		case token == "**/":
			return "(?:.+/)?"
		case token == "**":
			return ".*"
		case token == "*":
			return "[^/]*"
		case token == "?" || token == "+" || token[0] == '[':
			return token
		}
		return regexp.QuoteMeta(strings.TrimPrefix(token, `\`))
	})
	if strings.HasPrefix(pattern, "?") || strings.HasPrefix(pattern, "+") { // it has nothing to repeat
		translated = `\` + translated
	}
	compiled, err := regexp.Compile("(?s)^" + translated + "$")
	if err != nil {
		compiled, _ = regexp.Compile("^" + regexp.QuoteMeta(pattern) + "$")
	}
	return compiled
}
