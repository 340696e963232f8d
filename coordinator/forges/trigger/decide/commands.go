package decide

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The commands of pull request comments.
const (
	OKToTest = "/ok-to-test"
	Retry    = "/retry"
	Skip     = "/skip"
	Cancel   = "/cancel"
)

// Delegated reports whether a command is left to a links.CommandHandler. Such a command
// also works on a closed pull request.
func Delegated(name string) bool {
	return slices.Contains([]string{"/merge", "/why", "/promote", "/rollback"}, name)
}

const (
	maxCommands = 5  // of one comment
	maxArgs     = 50 // of one command
	minPrefix   = 7  // hex digits of an abbreviated commit
)

// Command is one line of a comment.
type Command struct {
	Name string
	Args []string
}

// OwnComment reports whether a comment starts with the marker of Slipway's comments.
func OwnComment(body string) bool { return strings.HasPrefix(body, "<!-- slipway:") }

// Commands returns the commands in a comment: lines that start with a command's name,
// in any case. Code blocks and HTML comments do not count, because they can quote a
// log or hide a command from reviewers. Neither does Slipway's own comment.
func Commands(body string) (commands []Command) {
	if OwnComment(body) {
		return nil
	}
	fence, hidden := "", false
	for line := range strings.Lines(body) {
		trimmed := strings.TrimSpace(line)
		switch {
		case fence != "":
			if strings.HasPrefix(trimmed, fence) && strings.Trim(trimmed, fence[:1]) == "" {
				fence = ""
			}
			continue
		case hidden:
		case strings.HasPrefix(trimmed, "```"), strings.HasPrefix(trimmed, "~~~"):
			fence = trimmed[:len(trimmed)-len(strings.TrimLeft(trimmed, trimmed[:1]))]
			continue
		case strings.HasPrefix(line, "/") && len(commands) < maxCommands:
			words := strings.Fields(line)
			if name := strings.ToLower(words[0]); slices.Contains([]string{OKToTest, Retry, Skip, Cancel}, name) || Delegated(name) {
				commands = append(commands, withPlainVerb(Command{Name: name, Args: words[1:min(len(words), maxArgs+1)]}))
			}
		}
		if opens, closes := strings.LastIndex(line, "<!--"), strings.LastIndex(line, "-->"); opens != closes {
			hidden = opens > closes
		}
	}
	return commands
}

// mergeVerbs are the first arguments of /merge that a reason may follow.
var mergeVerbs = []string{"cancel", "pause", "resume"}

// withPlainVerb accepts a verb of /merge as part of a sentence, as in "/merge Cancel, it breaks checkout".
func withPlainVerb(c Command) Command {
	if c.Name == "/merge" && len(c.Args) > 0 {
		verb := strings.Trim(firstArg(c), "`.,:;!")
		if slices.Contains(mergeVerbs, verb) {
			c.Args[0] = verb
		}
	}
	return c
}

// Approval returns why /ok-to-test in a comment does not approve the head, or nil.
//
// The full commit name always identifies what the maintainer reviewed. Otherwise the
// comment must be newer than Slipway's first sight of the commit: the fork's author
// could push between the comment and its delivery, and can choose a commit's first digits.
func Approval(h *ci.Head, comment int64, args []string) error {
	named := ""
	if len(args) > 0 {
		named = strings.ToLower(strings.Trim(args[0], "`"))
	}
	switch {
	case !h.Pull.Fork && !dependabot.Starts(h):
		return errors.New("this pull request is not from a fork and needs no approval")
	case named == h.Commit:
		return nil
	case len(args) > 0 && (len(named) < minPrefix || !strings.HasPrefix(h.Commit, named)):
		return fmt.Errorf("that is not the head of the pull request; review the head and comment /ok-to-test %s", h.Commit)
	case !Follows(h, comment):
		return fmt.Errorf("the head may have moved after the comment was written; review it and comment /ok-to-test %s", h.Commit)
	default:
		return nil
	}
}
