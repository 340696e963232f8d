package merge

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxSquashBody bounds the text of a squash commit before its trailers, in bytes.
const maxSquashBody = 32 << 10

var (
	coAuthorLine = regexp.MustCompile(`(?im)^co-authored-by:[ \t]*([^<>\n]*?)[ \t]*<([^<>\s]+)>[ \t]*$\n?`)
	// htmlComment matches the instructions of a pull request template, which reviewers do not see.
	htmlComment = regexp.MustCompile(`(?s)<!--.*?-->`)
)

// squashMessage returns the message of a squash commit: the title, the description or else
// the commits' messages, and the co-authors. It asks for no runs only if every commit does.
func squashMessage(pr forge.PullRequest, log forge.Log) (subject, body string) {
	var messages, trailers []string
	credited := map[string]bool{"": true}
	credit := func(name, email string) {
		if key := strings.ToLower(email); !credited[key] {
			credited[key], trailers = true, append(trailers, fmt.Sprintf("Co-authored-by: %s <%s>", name, email))
		}
	}
	withoutTrailers := func(text string) string {
		text = strings.ReplaceAll(text, "\r\n", "\n")
		for _, match := range coAuthorLine.FindAllStringSubmatch(text, -1) {
			credit(match[1], match[2])
		}
		return strings.TrimSpace(coAuthorLine.ReplaceAllString(text, ""))
	}
	commits := slices.DeleteFunc(slices.Clone(log.Commits), func(c forge.LogCommit) bool { return len(c.Parents) > 1 })
	for _, c := range commits {
		if strings.EqualFold(c.Login, pr.Author.Login) {
			credited[strings.ToLower(c.Email)] = true
		}
	}
	skips := len(commits) > 0 && !log.Incomplete
	for _, c := range slices.Backward(commits) {
		credit(c.Author, c.Email)
		messages, skips = append(messages, decide.WithoutSkipCI(withoutTrailers(c.Message))), skips && decide.SkipsCI(c.Message)
	}
	if body = withoutTrailers(htmlComment.ReplaceAllString(pr.Body, "")); body == "" && len(messages) > 1 {
		body = "* " + strings.Join(messages, "\n\n* ")
	} else if body == "" && len(messages) == 1 {
		body = messages[0]
		if first, rest, _ := strings.Cut(body, "\n"); first == decide.WithoutSkipCI(pr.Title) {
			body = rest
		}
	}
	subject = fmt.Sprintf("%s (#%d)", decide.WithoutSkipCI(pr.Title), pr.Number)
	if skips {
		subject += " [skip ci]"
	}
	return subject, decide.WithoutSkipCI(strings.TrimSpace(ci.Cut(body, maxSquashBody)) + "\n\n" + strings.Join(trailers, "\n"))
}
