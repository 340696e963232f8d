// Package dependson reads the Depends-On lines of a pull request's description.
// It matches them with the linked repositories, and never requests a URL.
package dependson

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	// listMarker starts an item of a bulleted, numbered or task list.
	listMarker = regexp.MustCompile(`^(?:[-*+]|[0-9]+[.)])\s+(?:\[[ xX]\]\s+)?`)
	// The key may be bold, or a heading.
	line = regexp.MustCompile(`(?i)^(?:#+\s+)?(?:\*\*)?depends([- ])on(?:\*\*)?\s*:(?:\*\*)?(.*)$`)
	// nearKey is what an author may have meant as the key.
	nearKey = regexp.MustCompile(`(?i)\bde?p(?:e?n|ed|e[a-z]d)[a-z]{0,5}[\s\p{Zs}\p{Pd}_*]*(?:up)?on(?:\b|_)|_depends.on|^\W*depend(?:s|ency|encies)\W*(?::|$)`)
	// Prose has no hyphen, so a line that starts like this was meant as a Depends-On line.
	keyWithoutColon = regexp.MustCompile(`(?i)^(?:\*\*)?depends-on(?:\*\*)?\s`)
	markdownLink    = regexp.MustCompile(`\[[^\]]*\]\(([^)\s]*)\)`)
	// A URL may continue with a tab of the pull request's page, or a comment.
	pullURL   = regexp.MustCompile(`^(?i:(https?://[^?#]+?))/pulls?/([1-9][0-9]{0,8})(?:[/?#].*)?$`)
	shortForm = regexp.MustCompile(`^([\w.-]+/[\w.-]+)?#([1-9][0-9]{0,8})$`)

	hasReference        = regexp.MustCompile(reference)
	startsWithReference = regexp.MustCompile(`^(?:\[[^\]]*\]\()?\S*` + reference)
)

const reference = `(?:#|/pulls?/)[0-9]`

const (
	// maxDescription is GitHub's limit of 65,536 characters, in bytes.
	maxDescription = 256 << 10
	// maxNesting bounds the quotations and lists that start one line, whose parsing takes quadratic time.
	maxNesting = 200
)

var deeplyNested = lazyregexp.New(fmt.Sprintf(`(?m)^(?:[ \t]*(?:>|(?:[-*+]|[0-9]+[.)])[ \t])){%d}`, maxNesting))

// Parse returns what a description names, without repetitions. own is a link to the pull request's
// repository. An entry that names no pull request of a linked repository has a Problem.
// Warnings about text that only resembles a Depends-On line come last.
func Parse(repos []*ci.Repo, own *ci.Repo, description string) (list []state.Dependency) {
	mentioned := slices.ContainsFunc(strings.Split(description, "\n"), nearKey.MatchString)
	if !mentioned {
		return nil
	}
	if len(description) > maxDescription || deeplyNested.MatchString(description) {
		return []state.Dependency{{Problem: "the description is too long or too deeply nested to read its Depends-On lines"}}
	}
	visible, unclosed := visibleText(description)
	values, near := keyValues(visible)
	var found []state.Dependency
	for _, value := range values {
		for _, entry := range entries(value) {
			found = append(found, resolve(repos, own, entry))
		}
	}
	var warnings []state.Dependency
	for _, text := range near {
		switch {
		case repeats(repos, own, text, found):
		case keyWithoutColon.MatchString(text):
			found = append(found, state.Dependency{Problem: quote(text) + " needs a colon after Depends-On"})
		default:
			warnings = append(warnings, warning(text, `is not a Depends-On line; to make it one, start a line with "Depends-On:"`))
		}
	}
	hidden, _ := keyValues(unclosed)
	for _, value := range hidden {
		warnings = append(warnings, warning("Depends-On: "+value, "is ignored, because a code block or comment above it is not closed"))
	}
	return limited(append(found, warnings...))
}

// repeats reports whether a text names only pull requests of a list.
func repeats(repos []*ci.Repo, own *ci.Repo, text string, list []state.Dependency) bool {
	return !slices.ContainsFunc(entries(text), func(entry string) bool { return !slices.Contains(list, resolve(repos, own, entry)) })
}

// limited removes repetitions, and what exceeds the limit.
func limited(all []state.Dependency) (list []state.Dependency) {
	for _, d := range all {
		switch {
		case slices.Contains(list, d):
		case len(list) < state.MaxDependencies:
			list = append(list, d)
		case d.Warning:
			return append(list, d)
		default:
			return append(list, state.Dependency{Problem: fmt.Sprintf("the Depends-On lines have more than %d entries", state.MaxDependencies)})
		}
	}
	return list
}

// keyValues returns the value of each key, or the references in the list below a key that has none, as in a template.
// "Depends on:" can be prose, so it counts only with a reference. near holds the other lines with a
// reference that follows something like the key.
func keyValues(visible string) (values, near []string) {
	belowKey, belowNearKey := false, false
	for text := range strings.Lines(visible) {
		text = strings.TrimSpace(text)
		marker := listMarker.FindString(text)
		item := text[len(marker):]
		m := line.FindStringSubmatch(item)
		switch {
		case text == "":
		case m != nil:
			value := strings.TrimSpace(m[2])
			belowKey = value == ""
			belowNearKey = belowKey || strings.HasSuffix(value, ",")
			if !belowKey && (m[1] == "-" || hasReference.MatchString(value)) {
				values = append(values, value)
			}
		case belowKey && marker != "" && startsWithReference.MatchString(item):
			values = append(values, item)
		case belowNearKey && startsWithReference.MatchString(item):
			near = append(near, item)
		default:
			at := nearKey.FindStringIndex(item)
			named := at != nil && hasReference.MatchString(item[at[1]:])
			if named {
				near = append(near, item)
			}
			belowKey = false
			belowNearKey = at != nil && !named
		}
	}
	return values, near
}

// entries returns the words of a value that look like references. A value without any is one invalid entry.
func entries(value string) (list []string) {
	words := strings.Fields(strings.ReplaceAll(markdownLink.ReplaceAllString(value, " $1 "), ",", " "))
	for _, word := range words {
		word = strings.TrimRight(strings.TrimLeft(word, "<(`"), ">)`.;")
		if strings.Contains(word, "#") || strings.Contains(word, "://") || strings.Contains(word, "/pull") {
			list = append(list, word)
		}
	}
	if len(list) == 0 {
		return []string{value}
	}
	return list
}

func resolve(repos []*ci.Repo, own *ci.Repo, entry string) state.Dependency {
	// matches reports whether the entry means a repository that has or had a name.
	var matches func(r *ci.Repo, name string) bool
	url, short := pullURL.FindStringSubmatch(entry), shortForm.FindStringSubmatch(entry)
	var digits string
	switch {
	case url != nil:
		digits = url[2]
		wanted := ci.CanonicalRepo(url[1])
		matches = func(r *ci.Repo, name string) bool {
			return wanted != "" && strings.EqualFold(ci.CanonicalRepo(strings.TrimSuffix(r.WebURL, r.Name)+name), wanted)
		}
	case short != nil && short[1] == "":
		digits = short[2]
		matches = func(r *ci.Repo, _ string) bool { return r.ID == own.ID }
	case short != nil:
		digits = short[2]
		matches = func(r *ci.Repo, name string) bool { return r.Forge == own.Forge && strings.EqualFold(name, short[1]) }
	default:
		return problem(entry, "is not the URL of a pull request")
	}
	repos = slices.DeleteFunc(slices.Clone(repos), func(r *ci.Repo) bool { return r.Forge == "" })
	i := slices.IndexFunc(repos, func(r *ci.Repo) bool { return matches(r, r.Name) })
	if i < 0 {
		i = slices.IndexFunc(repos, func(r *ci.Repo) bool {
			return slices.ContainsFunc(r.FormerNames, func(name string) bool { return matches(r, name) })
		})
	}
	if i < 0 {
		return problem(entry, "is not in a linked repository")
	}
	number, _ := strconv.Atoi(digits) // at most nine digits
	return state.Dependency{Pull: state.PullOf(repos[i], number)}
}

func problem(entry, what string) state.Dependency {
	return state.Dependency{Problem: "Depends-On: " + quote(entry) + " " + what}
}

func warning(text, what string) state.Dependency {
	return state.Dependency{Problem: quote(text) + " " + what, Warning: true}
}

var urlInText = regexp.MustCompile(`\w+://\S+`)

// quote shortens a user's text, and removes the logins of its URLs.
func quote(text string) string {
	text = urlInText.ReplaceAllStringFunc(text, func(url string) string { return ci.RedactLogin(url, url) })
	return strconv.Quote(ci.Cut(ci.RedactLogin(text, text), 200))
}
