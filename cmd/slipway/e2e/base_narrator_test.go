//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"
)

// narrator describes a scenario as it runs. With SLIPWAY_E2E_NARRATE=1 it prints to standard
// output; otherwise the text is logged only if the test fails.
type narrator struct {
	out    io.Writer
	began  time.Time
	scenes int
}

func newNarrator(t *testing.T) *narrator {
	if os.Getenv("SLIPWAY_E2E_NARRATE") == "1" {
		return &narrator{out: os.Stdout, began: time.Now()}
	}
	var text strings.Builder
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(text.String())
		}
	})
	return &narrator{out: &text, began: time.Now()}
}

// scene prints a numbered heading with the elapsed time.
func (n *narrator) scene(title string) {
	n.scenes++
	fmt.Fprintf(n.out, "\n== %d. %s (%s)\n", n.scenes, title, time.Since(n.began).Round(time.Second))
}

func (n *narrator) say(format string, args ...any) {
	fmt.Fprintf(n.out, "\n"+format+"\n", args...)
}

// quote prints a command, file name or other caption, and the text that belongs to it.
func (n *narrator) quote(caption, text string) {
	fmt.Fprintf(n.out, "\n  %s\n", caption)
	for line := range strings.Lines(strings.Trim(text, "\n")) {
		fmt.Fprintln(n.out, strings.TrimRight("    "+line, " \n"))
	}
}
