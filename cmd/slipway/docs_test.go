package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// A command of ours in a text: a line of code, or a span of it.
var shownCommand = regexp.MustCompile("(?m)^ *(?:\\$ )?(slipway [^`#|;&<>\\\\\n]+)|`(slipway [^`#|;&<>\\\\\n]+)")

// inner is a command within another: a substitution, or the value of --list, which shownCommand may have cut at a pipe.
var inner = regexp.MustCompile(`\$\([^)]*\)|(--list )'[^']*'?`)

// What the documents tell people to type exists: verbs and flags.
func TestShownCommands(t *testing.T) {
	t.Parallel()
	found := 0
	root := newRoot(cli.New(nil, os.Stdout, os.Stderr))
	root.InitDefaultCompletionCmd()
	for _, file := range append(markdownFiles(t, "docs"), "README.md", "SECURITY.md") {
		for _, m := range shownCommand.FindAllStringSubmatch(repositoryText(t, file), -1) {
			found++
			if why := untypable(root, strings.Fields(inner.ReplaceAllString(m[1]+m[2], "${1}VALUE"))[1:]); why != "" {
				t.Errorf("%s: %s: %s", file, m[1]+m[2], why)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d commands found", found)
	}
}

// untypable says which word of a command line does not exist, or "".
func untypable(root *cobra.Command, args []string) string {
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err.Error()
	}
	if len(rest) > 0 && !cmd.Runnable() && !strings.HasPrefix(rest[0], "-") {
		return "no verb " + rest[0]
	}
	for _, arg := range rest {
		if arg == "--" { // the rest belongs to another program
			break
		}
		name, long := strings.CutPrefix(arg, "--")
		name, _, _ = strings.Cut(name, "=")
		if long && name != "" && name != "help" && cmd.Flag(name) == nil {
			return "no flag --" + name
		}
	}
	return ""
}

var (
	shownFile = regexp.MustCompile("(?ms)^( *)```ya?ml\n(.*?)^ *```")
	firstKey  = regexp.MustCompile(`(?m)^([\w-]+):`)
)

// otherFormats has the first keys of the examples that lint does not read: the settings of agents and coordinators,
// and the files of other programs.
var otherFormats = []string{"debug_listen", "health_command", "network", "otlp", "proxy", "store", "trusted_proxies", "rule_files", "Description"}

// Each example of a workflow, a service or a policy is a complete file without errors.
func TestShownFiles(t *testing.T) {
	t.Parallel()
	found := 0
	for _, file := range append(markdownFiles(t, "docs"), "README.md") {
		for _, m := range shownFile.FindAllStringSubmatch(repositoryText(t, file), -1) {
			example := strings.ReplaceAll("\n"+m[2], "\n"+m[1], "\n")[1:]
			key := firstKey.FindStringSubmatch(example)
			if key != nil && slices.Contains(otherFormats, key[1]) {
				continue
			}
			found++
			var out strings.Builder
			root := newRoot(cli.New(strings.NewReader(example), &out, &out))
			root.SetArgs([]string{"lint", "-"})
			err := root.ExecuteContext(t.Context())
			if err != nil {
				t.Errorf("%s: %v\n%s\n%s", file, err, example, &out)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d examples found", found)
	}
}
