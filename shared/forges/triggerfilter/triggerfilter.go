// Package triggerfilter applies the filters of a workflow's triggers, for the server and for commands that have none.
package triggerfilter

import (
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxMatchWork bounds the bytes of an Actions path filter times the number of changed files. Beyond it the filter counts as matched.
const maxMatchWork = 32 << 20

// Includes reports whether a filter has a pattern that is not negated.
func Includes(f ci.Filter) bool {
	return slices.ContainsFunc(f, func(pattern string) bool { return !strings.HasPrefix(pattern, "!") })
}

// Of returns a workflow's filters for an event, and false if it does not list the event.
func Of(w *ci.Workflow, event ci.TriggerEvent) (names, paths ci.Filter, listed bool) {
	switch on := w.On; {
	case on == nil:
	case event == ci.OnPush && on.Push != nil:
		return on.Push.Names, on.Push.Paths, true
	case event == ci.OnTag && on.Tag != nil:
		return on.Tag.Names, nil, true
	case event == ci.OnPullRequest && on.PullRequest != nil:
		return on.PullRequest.Branches, on.PullRequest.Paths, true
	}
	return nil, nil, false
}

// MatchesRef reports whether a workflow lists an event, and selects its branch or tag. That of a pull request is its base.
func MatchesRef(w *ci.Workflow, event ci.TriggerEvent, name string) bool {
	names, _, listed := Of(w, event)
	return listed && Matcher(w, glob.Refs, names, 1)(name)
}

// ListsAction reports whether a workflow for pull requests has one of the actions among its types.
func ListsAction(w *ci.Workflow, actions ...string) bool {
	return slices.ContainsFunc(actions, func(action string) bool { return slices.Contains(w.On.PullRequest.Actions, action) })
}

// Matcher returns the function that applies a workflow's filter to a number of names. GitHub's patterns
// are not globs: ? and + repeat the character before them, and braces are text.
func Matcher(w *ci.Workflow, kind glob.Kind, f ci.Filter, names int) func(string) bool {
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
	otherwise := !Includes(f)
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
