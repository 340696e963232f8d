package links

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command is one command in a pull request comment, such as "/promote prod". Its author
// has write access to the repository. Each link to the repository gets the command.
type Command struct {
	Repo *ci.Repo
	// Pull is the pull request as the forge has just shown it. It may be merged or closed. A command that
	// acts on a head must use this one, which is the one that the comment's writer saw.
	Pull forge.PullRequest
	// Name is in lower case and starts with a slash.
	Name string
	Args []string
	// Comment is the forge's ID of the comment.
	Comment int64
	// Actor names the author's forge account. User is the Slipway user who has linked that account, or nil.
	Actor ci.Actor
	User  *ci.User
	// Key is an idempotency key. A new leader may execute a command again, with the same key.
	Key string
}

// Reply is the answer to a Command.
type Reply struct {
	// Summary is one line of plain text for `slipway repo deliveries`.
	Summary string
	// Markdown, if set, is posted as a comment of its own. Pass users' text through Code.
	Markdown string
}

// CommandHandler executes a command. It returns ErrOtherCommand to leave the command to
// the next handler. The command is repeated after a temporary error; the text of any
// other error is posted as the reason for a refusal.
type CommandHandler func(context.Context, Command) (Reply, error)

// ErrOtherCommand is the error of a CommandHandler for a command that it does not handle.
var ErrOtherCommand = errors.New("this command is not available here")
