package instance

import (
	"os/exec"
	"strings"
	"testing"
)

func TestWithPipefail(t *testing.T) {
	for line, fails := range map[string]bool{
		"cat | cat":                            false,
		"{ cat; exit 3; } | cat":               true,
		"set +o pipefail; { cat; false; }|cat": false,
	} {
		command := withPipefail([]string{"/bin/sh", "-ec", line})
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Stdin = strings.NewReader("rows")
		out, err := cmd.Output()
		if string(out) != "rows" || (err != nil) != fails {
			t.Errorf("%s: got %q and the error %v", line, out, err)
		}
	}
}
