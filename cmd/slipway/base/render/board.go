package render

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Board keeps some lines at the bottom of a terminal, and prints other text above them. It is not safe for concurrent use.
type Board struct {
	w     io.Writer
	lines []string
}

// NewBoard returns a Board for a terminal that can move its cursor, and otherwise nil.
func NewBoard(w io.Writer) *Board {
	if !IsTerminal(w) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return &Board{w: w}
}

// Size returns how many columns a line may have, and how many lines fit.
func (b *Board) Size() (columns, rows int) {
	columns, rows = 80, 24
	file, isFile := b.w.(*os.File)
	if isFile {
		width, height, err := term.GetSize(int(file.Fd()))
		if err == nil && width > 0 && height > 0 {
			columns, rows = width, height
		}
	}
	return max(columns-1, 1), max(rows-2, 1)
}

// Show prints text, which is empty or ends in a newline, and replaces the lines below it. They must fit into Size.
func (b *Board) Show(text string, lines []string) {
	var out strings.Builder
	if len(b.lines) > 0 {
		fmt.Fprintf(&out, "\r\x1b[%dA\x1b[J", len(b.lines))
	}
	out.WriteString(text)
	for _, line := range lines {
		// Without automatic wrapping, wide characters cannot move the cursor to another row.
		out.WriteString("\x1b[?7l" + line + "\x1b[?7h\n")
	}
	b.lines = lines
	_, _ = io.WriteString(b.w, out.String()) // the terminal may be gone
}
