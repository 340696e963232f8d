package decide

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

const skipMarker = `\[(?:skip[ -]ci|ci[ -]skip|no ci|skip slipway|slipway skip)\]`

var (
	skipInSubject = lazyregexp.New(`(?i)` + skipMarker)
	skipLine      = lazyregexp.New(`(?i)^(?:` + skipMarker + `|skip-checks: ?true)$`)
	// skipAnywhere also has the marker that only GitHub Actions knows.
	skipAnywhere = lazyregexp.New(`(?im)[ \t]*(?:` + skipMarker + `|\[(?:skip actions|actions skip)\]|^\s*skip-checks: ?true)`)
)

// SkipsCI reports whether a commit message asks for no runs: with a marker in its subject,
// or on a line of its own. A marker that the body only mentions does not count, and neither
// does one in the list of a squash merge, which belonged to a single commit.
func SkipsCI(message string) bool {
	subject, body, _ := strings.Cut(message, "\n")
	if skipInSubject.MatchString(subject) {
		return !strings.HasPrefix(subject, `Revert "`)
	}
	for line := range strings.Lines(body) {
		if strings.HasPrefix(line, "* ") {
			break
		}
		if skipLine.MatchString(strings.TrimSpace(line)) {
			return true
		}
	}
	return false
}

// WithoutSkipCI removes every marker that asks for no runs from a text.
func WithoutSkipCI(text string) string {
	for skipAnywhere.MatchString(text) {
		text = skipAnywhere.ReplaceAllString(text, "")
	}
	return strings.TrimSpace(text)
}
