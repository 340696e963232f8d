// Package complete offers the values of arguments and flags to a shell.
//
// A command needs no code for it: the placeholders of its usage line and its flags, such as ENV or RUN/STEP,
// select a source of values from the tables in tables.go.
package complete

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

// timeout bounds one completion, because the shell accepts no input meanwhile.
const timeout = 2 * time.Second

// request is one press of Tab.
type request struct {
	ctx   context.Context
	env   *cli.Env
	cl    *slipway.Client // set for a source that is wrapped in remote
	cmd   *cobra.Command
	args  []string // the complete arguments before the cursor
	typed string   // the start of the word at the cursor

	directive cobra.ShellCompDirective
}

// source returns candidates, each with an optional description after a tab. It returns none if anything fails:
// an error would land in the middle of the user's command line.
type source func(*request) []string

// Install adds completion to cmd and the commands below it. It skips a value that the tables do not know.
func Install(cmd *cobra.Command, env *cli.Env) {
	if !cmd.HasSubCommands() {
		installArgs(cmd, env)
	}
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if s := flagSource(cmd, f); s != nil {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, s.completion(env)) // it fails only if the command has its own
		}
	})
	if cmd.HasSubCommands() {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, sub := range cmd.Commands() {
		Install(sub, env)
	}
}

func installArgs(cmd *cobra.Command, env *cli.Env) {
	var sources []source
	repeats := false
	for _, word := range strings.Fields(cmd.Use)[1:] {
		if word == "|" || word == "[--" || strings.HasPrefix(word, "-") { // the rest describes flags or a command
			break
		}
		repeats = strings.Contains(word, "...")
		name := strings.NewReplacer("[", "", "]", "", "...", "").Replace(word)
		s := lookup(cmd, name)
		if s == nil && name == strings.ToLower(name) { // the words themselves, as in git|registry
			s = words(strings.Split(name, "|")...)
		}
		if s == nil {
			return
		}
		sources = append(sources, s)
	}
	cmd.ValidArgsFunction = source(func(r *request) []string {
		switch {
		case len(r.args) < len(sources):
			return sources[len(r.args)](r)
		case repeats:
			return sources[len(sources)-1](r)
		}
		return nil
	}).completion(env)
}

func flagSource(cmd *cobra.Command, f *pflag.Flag) source {
	if f.NoOptDefVal != "" { // it takes no value
		return nil
	}
	if s := lookup(cmd, "--"+f.Name); s != nil {
		return s
	}
	if !strings.HasPrefix(f.Value.Type(), "string") { // a number or a duration
		return free
	}
	if strings.HasSuffix(f.Name, "-file") {
		return files
	}
	placeholder, _ := pflag.UnquoteUsage(f)
	return anywhere[placeholder]
}

// lookup returns the source of a placeholder or flag: that of the command, else of the nearest noun above it,
// else the general one.
func lookup(cmd *cobra.Command, name string) source {
	for path := strings.Fields(cmd.CommandPath())[1:]; len(path) > 0; path = path[:len(path)-1] {
		if s := below[strings.Join(path, " ")+" "+name]; s != nil {
			return s
		}
	}
	return anywhere[name]
}

// plainWord matches what no shell interprets. Other users choose names such as branches, and the
// completion scripts of some shells expand their candidates.
var plainWord = lazyregexp.New(`^[\pL\pN_./][\pL\pN_./:@#=+,-]*$`)

func (s source) completion(env *cli.Env) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
		defer cancel()
		r := &request{ctx: ctx, env: env, cmd: cmd, args: args, typed: typed}
		r.directive = cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
		var offered, seen []string
		for _, candidate := range s(r) {
			value, description, _ := strings.Cut(candidate, "\t")
			if strings.HasPrefix(value, typed) && plainWord.MatchString(value) && !slices.Contains(seen, value) {
				seen = append(seen, value)
				offered = append(offered, strings.TrimRight(value+"\t"+render.Clip(render.Text(description), 80), "\t "))
			}
		}
		return offered, r.directive
	}
}

func free(*request) []string { return nil }

func files(r *request) []string {
	r.directive = cobra.ShellCompDirectiveDefault
	return nil
}

func directories(r *request) []string {
	r.directive = cobra.ShellCompDirectiveFilterDirs
	return nil
}

func pages(*request) []string { return manual.Names() }

func words(values ...string) source { return func(*request) []string { return values } }

// all joins the candidates of several sources.
func all(sources ...source) source {
	return func(r *request) (candidates []string) {
		for _, s := range sources {
			candidates = append(candidates, s(r)...)
		}
		return candidates
	}
}

// remote gives a source a client, and skips it if no server is configured.
func remote(s source) source {
	return func(r *request) []string {
		if r.cl == nil {
			endpoint, err := r.env.Endpoint()
			if err != nil {
				return nil
			}
			if r.cl, err = cli.Dial(endpoint); err != nil {
				return nil
			}
		}
		return s(r)
	}
}

// flag returns the value that the command line has given a flag so far, or "".
func (r *request) flag(name string) string {
	value, _ := r.cmd.Flags().GetString(name) // empty without the flag
	return value
}

// each describes every item of a list. Descriptions are optional.
func each[T any](items []T, value func(T) string, descriptions ...func(T) string) (candidates []string) {
	for _, item := range items {
		var parts []string
		for _, describe := range descriptions {
			parts = append(parts, describe(item))
		}
		candidates = append(candidates, value(item)+"\t"+strings.Join(parts, " "))
	}
	return candidates
}
