package decide

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Timeline places a comment among the events of its pull request. Its times are the forge's, in whole seconds.
type Timeline struct {
	Comment int64
	Written time.Time
	// AfterPush is set if the forge shows that the head is older than the comment, and Retargeted is when the base
	// branch last changed, or zero. Neither is needed for a comment that Follows the head.
	AfterPush  bool
	Retargeted time.Time
	// Merged is zero unless the pull request is merged.
	Merged time.Time
}

// Follows reports whether a comment was written after Slipway had seen the commit and the base branch of h.
func Follows(h *ci.Head, comment int64) bool { return comment > h.Pull.LastComment }

// CheckHead returns why a command is refused because its writer may have seen another head than h, or nil.
// Slipway can read a comment long after it was written. h may be closed or nil.
func CheckHead(h *ci.Head, c Command, t Timeline) error {
	switch {
	case !aboutHead(c):
		return nil
	case t.Written.Before(t.Merged):
		return errors.New("the pull request was merged after the comment was written; comment again if the command still applies")
	case !h.Open():
		return nil
	case c.Name == OKToTest:
		return Approval(h, t.Comment, c.Args)
	case Follows(h, t.Comment):
		return nil
	case !t.Retargeted.Before(t.Written):
		return fmt.Errorf("the base branch may have changed after the comment was written; comment again if it applies to %s", h.Pull.BaseBranch)
	case t.AfterPush, namesHead(h, c):
		return nil
	}
	return fmt.Errorf("the head may have moved after the comment was written; comment again if it applies to commit %s", h.Commit)
}

// aboutHead reports whether a command acts on the head of its pull request. A command that only asks, withdraws a
// merge, or acts on a queue or an environment means the same for every head.
func aboutHead(c Command) bool {
	if c.Name == "/merge" && len(c.Args) > 0 {
		return !slices.Contains(mergeVerbs, firstArg(c))
	}
	return c.Name != "/why" && c.Name != "/rollback"
}

// namesHead reports whether a command is /merge with the commit of h. The author of a fork can choose a commit's first digits.
func namesHead(h *ci.Head, c Command) bool {
	if c.Name != "/merge" || len(c.Args) == 0 {
		return false
	}
	named := firstArg(c)
	abbreviates := len(named) >= minPrefix && strings.HasPrefix(h.Commit, named)
	return named == h.Commit || (abbreviates && !h.Pull.Fork)
}

func firstArg(c Command) string { return strings.ToLower(strings.Trim(c.Args[0], "`")) }
