package stepupload

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
)

const (
	// NotesName is the directory in $SLIPWAY_REPORT_DIR that holds the notes. Only agents that collect them create it.
	// The notes are named 1, 2 and so on. The first line of each is its style.
	NotesName = ".notes"
	// MaxNotes is the maximum number of notes of an attempt.
	MaxNotes = 20
	// MaxNoteBytes is the length at which a note is cut off.
	MaxNoteBytes = 64 << 10
)

// IsStyle reports whether a note can have a style.
func IsStyle(style string) bool {
	return style == "info" || style == "success" || style == "warning" || style == "error"
}

// Annotate is `slipway step annotate`. It stores the words as a note, or stdin if there are none.
func Annotate(style string, words []string, stdin io.Reader, getenv func(string) string) error {
	dir := getenv("SLIPWAY_REPORT_DIR")
	if dir == "" {
		return errors.New("`slipway step annotate` works only inside a step")
	}
	if !IsStyle(style) {
		return errors.New("--style must be info, success, warning or error")
	}
	text := []byte(strings.Join(words, " "))
	if len(words) == 0 {
		var err error
		text, err = io.ReadAll(stdin) // all of it, so that the command before the pipe gets no SIGPIPE
		if err != nil {
			return err
		}
	}
	if len(bytes.TrimSpace(text)) == 0 { // a shell hides the failure of the command before the pipe
		return errors.New("the note is empty")
	}
	for number := 1; number <= MaxNotes; number++ {
		out, err := os.OpenFile(fmt.Sprintf("%s/%s/%d", dir, NotesName, number), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		switch {
		case errors.Is(err, fs.ErrExist):
			continue
		case errors.Is(err, fs.ErrNotExist):
			return errors.New("this step's agent does not support notes: upgrade it")
		case err != nil:
			return err
		}
		_, err = fmt.Fprintf(out, "%s\n%s", style, text)
		return errors.Join(err, out.Chmod(0o644), out.Close()) // the agent may be another user
	}
	return fmt.Errorf("a step can have %d notes; combine some", MaxNotes)
}
