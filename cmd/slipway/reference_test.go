package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

var updateReference = flag.Bool("update-reference", false, "rewrite the generated references and example settings")

const (
	referenceFile = "../../docs/reference/cli.md"
	// The text above this line of the page is written by hand.
	referenceMarker = "<!-- `make docs` generates the rest of this page from the commands' help. -->\n"
)

func TestReferenceIsCurrent(t *testing.T) {
	page, err := os.ReadFile(referenceFile)
	if err != nil {
		t.Fatal(err)
	}
	head, _, ok := strings.Cut(string(page), referenceMarker)
	if !ok {
		t.Fatalf("docs/reference/cli.md lacks the line %s", referenceMarker)
	}
	checkGenerated(t, referenceFile, head+referenceMarker+reference(newRoot(cli.New(nil, os.Stdout, os.Stderr))))
}

// A command without a group would appear under "Additional Commands", and a flag without
// a description as an empty cell of the reference.
func TestHelpIsComplete(t *testing.T) {
	t.Parallel()
	root := newRoot(cli.New(nil, os.Stdout, os.Stderr))
	walk(root, func(cmd *cobra.Command) {
		if cmd.Parent() == root && cmd.GroupID == "" && cmd.Name() != "version" && cmd.Name() != "help" {
			t.Errorf("%s is in no group", cmd.CommandPath())
		}
		if cmd.Short == "" || !unicode.IsUpper(rune(cmd.Short[0])) || strings.HasSuffix(cmd.Short, ".") {
			t.Errorf("%s: the summary %q must start with a capital and have no full stop", cmd.CommandPath(), cmd.Short)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Usage == "" {
				t.Errorf("%s --%s has no description", cmd.CommandPath(), f.Name)
			}
		})
	})
}

// walk visits cmd and the visible commands below it.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	if cmd.Hidden {
		return
	}
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

// reference renders the global flags, an index by group, and a section for each command.
func reference(root *cobra.Command) string {
	var b strings.Builder
	b.WriteString("\n## Global flags\n")
	writeFlags(&b, root.PersistentFlags())
	b.WriteString("\n## Commands\n\n| Group | Command | Purpose |\n|---|---|---|\n")
	for _, group := range append(root.Groups(), &cobra.Group{Title: "Other"}) {
		title := strings.TrimSuffix(group.Title, ":")
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && !cmd.Hidden {
				fmt.Fprintf(&b, "| %s | [`%s`](#slipway-%s) | %s |\n", title, cmd.Name(), cmd.Name(), markdown(cmd.Short))
				title = ""
			}
		}
	}
	for _, top := range root.Commands() {
		walk(top, func(cmd *cobra.Command) { writeCommand(&b, cmd, cmd == top) })
	}
	return b.String()
}

func writeCommand(b *strings.Builder, cmd *cobra.Command, top bool) {
	heading := "###"
	if top {
		heading = "##"
	}
	text := cmd.Long
	if text == "" {
		text = cmd.Short + "."
	}
	fmt.Fprintf(b, "\n%s `%s`\n\n%s\n", heading, cmd.CommandPath(), markdown(text))
	if cmd.HasSubCommands() {
		return
	}
	if usage := cmd.UseLine(); usage != cmd.CommandPath() {
		fmt.Fprintf(b, "\nUsage: `%s`\n", usage)
	}
	if len(cmd.Aliases) > 0 {
		fmt.Fprintf(b, "\nAlias: `%s`\n", strings.Join(cmd.Aliases, "`, `"))
	}
	writeFlags(b, cmd.LocalFlags())
	if cmd.Example != "" {
		fmt.Fprintf(b, "\n```sh\n%s\n```\n", strings.ReplaceAll(strings.TrimSpace(cmd.Example), "\n  ", "\n"))
	}
}

func writeFlags(b *strings.Builder, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	b.WriteString("\n| Flag | Description |\n|---|---|\n")
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		usage = markdown(usage)
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
		default:
			usage += " (default `" + f.DefValue + "`)"
		}
		fmt.Fprintf(b, "| `%s` | %s |\n", name, strings.ReplaceAll(usage, "|", `\|`))
	})
}

// markup matches what plain help text means as code or as a link: a quoted command, which may
// cite the manual, a flag or a variable. Its last branch is what Markdown would misread.
var markup = regexp.MustCompile(`"slipway [^"\n]+"|\B--[a-z][a-z0-9-]*|\$[A-Z_]+[\w/]*|[*<]`)

func markdown(text string) string {
	return markup.ReplaceAllStringFunc(text, func(m string) string {
		if cited := citedPage.FindStringSubmatch(m); cited != nil {
			return "[" + cited[1] + "](../" + cited[1] + ".md" + cited[2] + ")"
		}
		if len(m) == 1 {
			return `\` + m
		}
		return "`" + strings.Trim(m, `"`) + "`"
	})
}
