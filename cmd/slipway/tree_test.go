package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/complete"
)

// Every argument and flag has completion, or is listed as a value that the user invents. For a user
// who is signed out, none prints anything or fails.
func TestEveryValueCompletesSilently(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Chdir(t.TempDir())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer server.Close()
	var output strings.Builder
	env := cli.New(nil, &output, &output)
	root := newRoot(env)
	env.URL = server.URL
	complete.Install(root, env)
	walk(root, func(cmd *cobra.Command) {
		cmd.SetContext(t.Context())
		try := func(what string, completion cobra.CompletionFunc, args ...string) {
			if completion == nil {
				t.Errorf("%s: %s has no completion; add its placeholder to base/complete/tables.go", cmd.UseLine(), what)
			} else if _, directive := completion(cmd, args, ""); directive&cobra.ShellCompDirectiveError != 0 {
				t.Errorf("%s: the completion of %s fails", cmd.CommandPath(), what)
			}
		}
		try("an argument", cmd.ValidArgsFunction)
		try("a second argument", cmd.ValidArgsFunction, "first")
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if completion, _ := cmd.GetFlagCompletionFunc(f.Name); f.NoOptDefVal == "" {
				try("--"+f.Name, completion)
			}
		})
	})
	if output.Len() > 0 {
		t.Errorf("completion has printed %q", output.String())
	}
}

func TestVerbsAndFlagsAreConsistent(t *testing.T) {
	t.Parallel()
	walk(newRoot(cli.New(nil, nil, nil)), func(cmd *cobra.Command) {
		var taken []string
		for _, sub := range cmd.Commands() {
			names := append([]string{sub.Name()}, sub.Aliases...)
			for _, pair := range [][2]string{{"ls", "list"}, {"rm", "remove"}, {"rm", "delete"}} {
				if slices.Contains(names, pair[0]) != slices.Contains(names, pair[1]) {
					t.Errorf("%s has only one of the names %v", sub.CommandPath(), pair)
				}
			}
			taken = append(taken, names...)
		}
		if slices.Sort(taken); len(slices.Compact(slices.Clone(taken))) != len(taken) {
			t.Errorf("two commands of %s share a name: %v", cmd.CommandPath(), taken)
		}
		flags := cmd.Flags()
		if f := flags.Lookup("message"); f != flags.Lookup("reason") || f != flags.ShorthandLookup("m") {
			t.Errorf("%s: -m, --message and --reason are not one flag", cmd.CommandPath())
		}
	})
}

// dialect matches phrases that a user would have to translate, and could not search for.
var dialect = regexp.MustCompile(`(?i)\b(anew|for ever|for good|is over|is there|the (least|most) is|goes on|folders?|(some|no)body)\b`)

func TestHelpUsesStandardWording(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(reference(newRoot(cli.New(nil, nil, nil)))) {
		if phrase := dialect.FindString(line); phrase != "" {
			t.Errorf("%q in the help: %s", phrase, line)
		}
	}
	api, err := os.ReadFile("../../docs/reference/api-methods.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(api)) {
		if phrase := dialect.FindString(line); phrase != "" {
			t.Errorf("%q in a comment of the protos: %s", phrase, line)
		}
	}
}
