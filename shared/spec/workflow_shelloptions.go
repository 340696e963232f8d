package spec

import (
	"path"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

const codeShebang = "ignored_shebang"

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
	i := posixShellIndex(line)
	if i < 0 {
		return "", shellOptions{}
	}
	return path.Base(line[i]), shellOptions{}.with(line[i+1:])
}

// lintShell warns of a shell or an option that a step asks for, and that its script does not get.
func (p *parser) lintShell(shell, run *yaml.Node, s *ci.Step) {
	name, options := shellOf(s.Shell)
	if name == "" {
		return
	}
	first, _, _ := strings.Cut(s.Run, "\n")
	shebang, hasShebang := strings.CutPrefix(first, "#!")
	// The agent appends the script's path, which -c executes as a program.
	if shell != nil && hasShortFlag(s.Shell[len(s.Shell)-1], "c") {
		if options.errexit && !setsErrexit.MatchString(s.Run) {
			p.warnf(shell, codeErrexit, "remove -c", "-c runs the script in a second shell without -e, so it continues after a failed command")
		}
		return
	}
	if !hasShebang {
		return
	}
	wanted, wantedOptions := shellOf(strings.Fields(shebang))
	sameShell := wanted == name || wanted == "sh"
	losesPipefail := wantedOptions.pipefail && !options.pipefail
	if sameShell && !losesPipefail {
		return
	}
	remedy := strings.TrimSpace(shebang)
	if wanted != "" {
		remedy = wanted + " -eo pipefail"
	}
	p.warnf(run, codeShebang, "set shell: "+ci.Cut(remedy, MaxName), "the #! line is ignored, and %s runs the script", strings.Join(s.Shell, " "))
}
