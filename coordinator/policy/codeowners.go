package policy

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hmarr/codeowners"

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
	// The library's patterns lack the dot, which Gitea allows in names.
	ownerName = regexp.MustCompile(`^@[\w.-]+(/[\w.-]+)?$`)
	// regexPattern recognizes the regular expressions of Gitea's own CODEOWNERS syntax.
	regexPattern = regexp.MustCompile(`(^|/)\.\*|\\\.`)
)

// CodeOwners groups changed paths by their owners in a CODEOWNERS file with GitHub's
// syntax. If giteaSyntax says that the file may have been written for Gitea, a pattern that
// looks like a regular expression is an error: as a glob it would silently match nothing.
func CodeOwners(file string, paths []string, giteaSyntax bool) (list []Ownership, _ error) {
	named := codeowners.OwnerMatchFunc(func(s string) (codeowners.Owner, error) {
		if !ownerName.MatchString(s) {
			return codeowners.Owner{}, codeowners.ErrNoMatch
		}
		return codeowners.Owner{Value: s[1:], Type: codeowners.UsernameOwner}, nil
	})
	file = strings.TrimPrefix(file, "\uFEFF")
	for number, line := range strings.Split(file, "\n") {
		// The library would stop reading at a long line without an error.
		if len(line) > 32<<10 {
			return nil, fmt.Errorf("line %d is longer than 32 KiB", number+1)
		}
	}
	rules, err := codeowners.ParseFile(strings.NewReader(file),
		codeowners.WithOwnerMatchers([]codeowners.OwnerMatcher{named, codeowners.OwnerMatchFunc(codeowners.MatchEmailOwner)}))
	if err != nil {
		return nil, err
	}
	if len(rules)*len(paths) > maxOwnerMatches {
		return nil, fmt.Errorf("%d rules are too many for %d changed files", len(rules), len(paths))
	}
	for _, rule := range rules {
		if giteaSyntax && regexPattern.MatchString(rule.RawPattern()) {
			return nil, fmt.Errorf("line %d looks like a regular expression; put glob patterns in .slipway/CODEOWNERS", rule.LineNumber)
		}
	}
	index := map[string]int{}
	for _, path := range paths {
		rule, err := rules.Match(path)
		if err != nil {
			return nil, err
		}
		if rule == nil || len(rule.Owners) == 0 {
			continue
		}
		var owners []string
		for _, o := range rule.Owners {
			owners = append(owners, strings.ToLower(o.String()))
		}
		slices.Sort(owners)
		key := strings.Join(owners, " ")
		if _, ok := index[key]; !ok {
			index[key], list = len(list), append(list, Ownership{Owners: owners})
		}
		list[index[key]].Paths = append(list[index[key]].Paths, path)
	}
	return list, nil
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
