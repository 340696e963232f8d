package policy

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxOwnerMatches bounds the rules of a CODEOWNERS file times the changed files.
const maxOwnerMatches = 5_000_000

// Ownership lists changed files that have the same owners. The approval of one owner covers them.
type Ownership struct {
	// Owners holds "@user", "@org/team" and email addresses, in lower case.
	Owners []string
	Paths  []string
}

var (
	ownerName = regexp.MustCompile(`^(@[\w.-]+(/[\w.-]+)?|[^@]+@[^@]+\.[^@]+)$`)
	// ownerField is a run of characters without unescaped white space.
	ownerField = regexp.MustCompile(`(?:\\.|\S)+`)
	// regexPattern recognizes the regular expressions of Gitea's own CODEOWNERS syntax.
	regexPattern = regexp.MustCompile(`(^|/)\.\*|\\\.`)
	// literalBrackets escapes the brackets of a pattern, unless they are escaped already.
	literalBrackets = strings.NewReplacer(`\\`, `\\`, `\[`, `\[`, `\]`, `\]`, `[`, `\[`, `]`, `\]`)
)

// ownerRule is a line of a CODEOWNERS file.
type ownerRule struct {
	// segments are patterns for path.Match, or "**" for any number of directories.
	segments []string
	owners   []string
}

// CodeOwners groups changed paths by their owners in a CODEOWNERS file with GitHub's syntax.
// Like GitHub it skips invalid lines, which it describes in skipped. If giteaSyntax says that the
// file may have been written for Gitea, a pattern that looks like a regular expression is an
// error: as a glob it would silently match nothing.
func CodeOwners(file string, paths []string, giteaSyntax bool) (list []Ownership, skipped []string, _ error) {
	var rules []ownerRule
	for i, line := range strings.Split(strings.TrimPrefix(file, "\uFEFF"), "\n") {
		fields := ownerField.FindAllString(strings.TrimSuffix(line, "\r"), -1)
		if comment := slices.IndexFunc(fields, func(f string) bool { return f[0] == '#' }); comment >= 0 {
			fields = fields[:comment]
		}
		if len(fields) == 0 {
			continue
		}
		if giteaSyntax && regexPattern.MatchString(fields[0]) {
			return nil, nil, fmt.Errorf("line %d looks like a regular expression; put glob patterns in .slipway/CODEOWNERS", i+1)
		}
		if rule, err := parseOwnerRule(fields[0], fields[1:]); err != nil {
			skipped = append(skipped, fmt.Sprintf("line %d (%v)", i+1, err))
		} else {
			rules = append(rules, rule)
		}
	}
	if len(rules)*len(paths) > maxOwnerMatches {
		return nil, nil, fmt.Errorf("%d rules are too many for %d changed files", len(rules), len(paths))
	}
	slices.Reverse(rules) // the last match wins
	index := map[string]int{}
	for _, changed := range paths {
		names := strings.Split(changed, "/")
		i := slices.IndexFunc(rules, func(r ownerRule) bool { return r.matches(names) })
		if i < 0 || len(rules[i].owners) == 0 {
			continue
		}
		key := strings.Join(rules[i].owners, " ")
		if _, ok := index[key]; !ok {
			index[key], list = len(list), append(list, Ownership{Owners: rules[i].owners})
		}
		list[index[key]].Paths = append(list[index[key]].Paths, changed)
	}
	return list, skipped, nil
}

func parseOwnerRule(pattern string, owners []string) (rule ownerRule, _ error) {
	switch {
	case pattern[0] == '!':
		return rule, errors.New("a pattern cannot be negated")
	case strings.HasPrefix(pattern, `\#`):
		return rule, errors.New("a pattern cannot start with #")
	case strings.Contains(pattern, "***"):
		return rule, errors.New("a pattern cannot contain ***")
	}
	for _, owner := range owners {
		if !ownerName.MatchString(owner) {
			return rule, fmt.Errorf("%q is not @user, @org/team or an email address", ci.Cut(owner, 40))
		}
		rule.owners = append(rule.owners, strings.ToLower(owner))
	}
	slices.Sort(rule.owners)
	name, directory := strings.CutSuffix(literalBrackets.Replace(pattern), "/")
	if !strings.Contains(name, "/") { // such a name matches at any depth
		name = "**/" + name
	}
	rule.segments = strings.Split(strings.TrimPrefix(name, "/"), "/")
	for _, segment := range rule.segments {
		if _, err := path.Match(segment, ""); err != nil {
			return rule, errors.New("a backslash escapes nothing")
		}
	}
	switch last := rule.segments[len(rule.segments)-1]; {
	case directory || last == "**":
		rule.segments = append(rule.segments, "*", "**")
	case last != "*": // docs/* does not reach into subdirectories
		rule.segments = append(rule.segments, "**")
	}
	return rule, nil
}

// matches backtracks only to the latest "**", so no pattern takes exponential time.
func (r ownerRule) matches(names []string) bool {
	next, retrySegment, retryName := 0, -1, 0
	for i := 0; i < len(names); {
		switch {
		case next < len(r.segments) && r.segments[next] == "**":
			next++
			retrySegment, retryName = next, i
		case next < len(r.segments) && matchesName(r.segments[next], names[i]):
			next, i = next+1, i+1
		case retrySegment >= 0:
			retryName++
			next, i = retrySegment, retryName
		default:
			return false
		}
	}
	return !slices.ContainsFunc(r.segments[next:], func(segment string) bool { return segment != "**" })
}

func matchesName(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // parseOwnerRule has checked the pattern
	return ok
}

// abridged joins the first few items. Verdicts are stored, so their size needs a bound.
func abridged(items []string) string {
	const shown = 5
	text := ci.Cut(strings.Join(items[:min(len(items), shown)], ", "), 400)
	if len(items) > shown {
		text += fmt.Sprintf(" and %d more", len(items)-shown)
	}
	return text
}
