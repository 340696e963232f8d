package scriptshell

import (
	"slices"
	"strings"
)

// isFlags reports whether an argument is a group of one-letter options, such as -ex or +e.
func isFlags(arg string) bool {
	return len(arg) > 1 && strings.ContainsAny(arg[:1], "-+") && arg[1] != '-'
}

func namesErrexit(arg string) bool {
	return arg == "errexit" || (isFlags(arg) && strings.Contains(arg, "e"))
}

// hasOperand reports whether a shell's arguments have a script or code of their own, which no option may follow.
func hasOperand(args []string) bool {
	takesValue := false
	for _, arg := range args {
		isOption := isFlags(arg) || (len(arg) > 2 && strings.HasPrefix(arg, "--"))
		if !isOption && !takesValue {
			return true
		}
		takesValue = (isFlags(arg) && strings.ContainsAny(arg, "oO")) || arg == "--rcfile" || arg == "--init-file"
	}
	return false
}

// withoutCommandFlag removes a -c that has no code. Other CI systems append the script's text to it. With the
// script's path, it would start a second shell that has none of the options.
func withoutCommandFlag(args []string) []string {
	if hasOperand(args) {
		return args
	}
	args = slices.Clone(args)
	for i, arg := range args {
		if isFlags(arg) {
			args[i] = strings.ReplaceAll(arg, "c", "")
		}
	}
	return slices.DeleteFunc(args, func(arg string) bool { return arg == "-" })
}
