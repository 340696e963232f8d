// Package statuscmd implements `slipway status`.
package statuscmd

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// watchEvery is the pause between two reports of --watch.
const watchEvery = 2 * time.Second

// Command returns `slipway status`.
func Command(env *cli.Env) *cobra.Command {
	var scope Scope
	var watching bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show this repository's builds, services and URLs, and what waits for you",
		Long: `Show the latest runs of the current commit, its branch and the default branch, what each
environment runs, and everything that has failed or is waiting, with the command that clears it.

The repository is the linked one that matches any git remote. In a monorepo, the services are
those of the current directory. Outside of a repository, the command shows all that you can see.
The exit code does not depend on what it shows. To wait for a result, use "slipway runs watch".`,
		Example: `  slipway status
  slipway status --watch
  slipway status --all -o json`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if scope.Everything && scope.Service != "" {
				return cli.Usagef("choose one of --all and --service")
			}
			if watching && (env.Output == "json" || env.Output == "yaml") {
				return cli.Usagef("--watch prints each change; use -o jsonl or table")
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			r, err := Read(cmd.Context(), env, cl, scope)
			if err != nil {
				return err
			}
			if !watching {
				return show(env, r)
			}
			quiet := *env // a warning is printed once
			quiet.Quiet = true
			return watch(cmd.Context(), env, r, func() (*Report, error) { return Read(cmd.Context(), &quiet, cl, scope) })
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&watching, "watch", "w", false, "keep the status current until Ctrl-C; a pipe gets it again after each change")
	f.BoolVar(&scope.Everything, "all", false, "show all repositories and services")
	f.StringVarP(&scope.Service, "service", "s", "", "show the service with this `NAME` and its builds")
	return cmd
}

func show(env *cli.Env, r *Report) error {
	if env.Output == "name" {
		for _, run := range r.Runs {
			fmt.Fprintln(env.Out, run.GetId())
		}
		return nil
	}
	return env.PrintValue(r, "", func() error {
		_, err := fmt.Fprint(env.Out, text(env, r, time.Now()))
		return err
	})
}

// watch shows r and then each new report. It outlasts an outage, and ends on any other error.
func watch(ctx context.Context, env *cli.Env, r *Report, read func() (*Report, error)) error {
	redraws := env.Output == "table" && render.IsTerminal(env.Out) && os.Getenv("TERM") != "dumb"
	var shown string
	var outage error
	for {
		state, err := r.MarshalJSON()
		if err != nil {
			return err
		}
		if redraws {
			redraw(env, text(env, r, time.Now()), outage)
		} else if string(state) != shown {
			if shown != "" && env.Output == "table" {
				fmt.Fprintf(env.Out, "\n--- %s\n", time.Now().Format(time.DateTime))
			}
			if err := show(env, r); err != nil {
				return err
			}
			shown = string(state)
		}
		if !retry.Pause(ctx, watchEvery) {
			return ctx.Err()
		}
		next, err := read()
		switch {
		case err == nil:
			r = next
		case ctx.Err() != nil:
			return ctx.Err()
		case ci.KindOf(err) != ci.Unavailable && ci.KindOf(err) != ci.Exhausted:
			return err
		case outage == nil && !redraws && !env.Quiet:
			fmt.Fprintf(env.Err, "the server is unavailable (%v); waiting for it\n", err)
		}
		outage = err
	}
}

// redraw replaces the terminal's screen. It prints no more lines than fit, because the rest would scroll the top out of view.
func redraw(env *cli.Env, text string, outage error) {
	if outage != nil {
		text = env.Style(env.Out).Red("The server is unavailable, so this may be out of date.") + "\n" + text
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if f, ok := env.Out.(*os.File); ok {
		if _, height, err := term.GetSize(int(f.Fd())); err == nil && height > 2 && len(lines) >= height {
			lines = append(lines[:height-2], "… run slipway status without --watch for the rest")
		}
	}
	const home, clearLine, clearBelow = "\x1b[H", "\x1b[K\n", "\x1b[J"
	fmt.Fprint(env.Out, home+strings.Join(lines, clearLine)+clearLine+clearBelow)
}
