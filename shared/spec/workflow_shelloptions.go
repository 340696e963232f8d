package spec

import (
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
)

// shellOptions are the options that decide which failures a shell notices.
type shellOptions struct{ errexit, pipefail bool }

// with applies the arguments of a shell or of `set`.
func (o shellOptions) with(args []string) shellOptions {
	for i, arg := range args {
		on := i > 0 && strings.HasPrefix(args[i-1], "-")
		switch {
		case arg == "--":
			return o
		case arg == "pipefail":
			o.pipefail = on
		case arg == "errexit":
			o.errexit = on
		case hasShortFlag(arg, "e"):
			o.errexit = true
		case strings.HasPrefix(arg, "+") && strings.Contains(arg, "e"):
			o.errexit = false
		}
	}
	return o
}

// hasShortFlag reports whether an argument such as -ex has one of some letters.
func hasShortFlag(arg, letters string) bool {
	return strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--") && strings.ContainsAny(arg, letters)
}

// shellOf returns the name and the options of the POSIX shell in a command line. Without one, the name is empty.
func shellOf(line []string) (string, shellOptions) {
	line = scriptshell.Plain(line)
	i := scriptshell.Index(line)
	if i < 0 {
		return "", shellOptions{}
	}
	return path.Base(line[i]), shellOptions{}.with(line[i+1:])
}

// isPOSIX reports whether a step's shell, which is empty for the default, reads POSIX syntax.
func isPOSIX(shell []string) bool { return len(shell) == 0 || scriptshell.Index(shell) >= 0 }

func isShellName(word string) bool { return scriptshell.Index([]string{word}) == 0 }
