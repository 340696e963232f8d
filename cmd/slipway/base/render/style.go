package render

import (
	"io"
	"os"

	"golang.org/x/term"
)

// Style colours text for one stream: only on a terminal, and only when nobody
// asked for none.
type Style bool

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Paint wraps text in the SGR sequence code, if colors are on.
func (s Style) Paint(code, text string) string {
	if !s || text == "" {
		return text
	}
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

// Red marks an error.
func (s Style) Red(t string) string { return s.Paint("31", t) }

// Green marks a success.
func (s Style) Green(t string) string { return s.Paint("32", t) }

// Dim marks a detail.
func (s Style) Dim(t string) string { return s.Paint("2", t) }

// Bold marks a name or heading.
func (s Style) Bold(t string) string { return s.Paint("1", t) }

// State colours the state of a run, step or agent.
func (s Style) State(t string) string {
	switch t {
	case "passed", "ready", "succeeded", "upgraded", "ok":
		return s.Paint("32", t)
	case "failed", "timed_out", "expired", "lost", "gone", "unhealthy", "fail", "failing":
		return s.Paint("31", t)
	case "soft_failed", "canceled", "canceling", "silent", "draining", "refusing", "rejected", "away", "warn":
		return s.Paint("33", t)
	case "running", "preparing", "reporting", "assigned", "upgrading":
		return s.Paint("36", t)
	default:
		return s.Paint("2", t)
	}
}
