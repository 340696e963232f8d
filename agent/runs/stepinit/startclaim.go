package stepinit

import (
	"os"
	"path/filepath"
)

// A hung engine may still start a container long after the agent has given the step up. The
// first to create a link in the record directory decides whether the command runs.
const (
	startLink    = "start"
	startAllowed = "allowed"
	startDenied  = "denied"
)

// PreventStart keeps a container's init with this record directory from running its command. It
// returns false if the command may have started.
func PreventStart(record string) bool { return decideStart(record, startDenied) == startDenied }

// ClaimStart reports whether a container's command may start. After it, PreventStart fails.
func ClaimStart(record string) bool { return decideStart(record, startAllowed) != startDenied }

// decideStart returns the first decision, or "" if none could be written.
func decideStart(record, decision string) string {
	link := filepath.Join(record, startLink)
	_ = os.Symlink(decision, link) // fails if a decision exists
	first, _ := os.Readlink(link)
	return first
}
