// Package docscmd implements `slipway docs`.
package docscmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/onboarding/manual"
)

// The range of widths to which text is wrapped.
const minWidth, maxWidth = 40, 100

// Command returns `slipway docs`.
func Command(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "docs [WORDS...]",
		Short: "Search and read the manual",
		Long: `Search the manual for WORDS, and list the ten best pages. With the name of a page instead,
print that page, or with PAGE#SECTION one of its sections. Without arguments, print the
table of contents. The manual is part of this binary, so the command needs no cluster.

On a terminal, a page is formatted, and a long one opens in $PAGER, or else in less. A pipe
gets the page's Markdown. The web UI has the same pages under /docs.`,
		Example: `  slipway docs restore backup
  slipway docs ci/caches
  slipway docs operate/runbooks#rotate-the-ca
  slipway docs -- --ca-file
  slipway docs changelog`,
		Args: cobra.ArbitraryArgs,
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) == 0:
				return printPage(env, manual.Contents)
			case len(args) == 1 && manual.IsReference(args[0]):
				return printPage(env, args[0])
			}
			return search(env, strings.Join(args, " "))
		},
	}
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return cli.Usagef("%v; to search for a flag, put -- before it", err)
	})
	return cmd
}

func printPage(env *cli.Env, reference string) error {
	page, err := manual.Find(reference)
	if err != nil {
		return err
	}
	return env.PrintValue(page, page.Name, func() error {
		width, height := terminalSize(env.Out)
		text := page.Markdown
		if render.IsTerminal(env.Out) {
			text = format(page, env.Style(env.Out), width)
		}
		if height > 0 && strings.Count(text, "\n") >= height {
			return showInPager(env, text)
		}
		_, err := io.WriteString(env.Out, text)
		return err
	})
}

// terminalSize returns the width for text and the height of the screen. Without a terminal, the height is 0.
func terminalSize(w io.Writer) (width, height int) {
	file, ok := w.(*os.File)
	if !ok {
		return maxWidth, 0
	}
	width, height, err := term.GetSize(int(file.Fd()))
	if err != nil || width == 0 {
		return maxWidth, 0
	}
	return min(max(width, minWidth), maxWidth), height
}

// showInPager prints the text directly if PAGER is empty or the pager is not installed.
func showInPager(env *cli.Env, text string) error {
	pager, chosen := os.LookupEnv("PAGER")
	if !chosen {
		pager = "less"
	}
	words := strings.Fields(pager)
	if len(words) > 0 && os.Getenv("TERM") != "dumb" {
		// The pager has no context, because it handles Ctrl-C itself and must restore the terminal.
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(text), env.Out, env.Err
		cmd.Env = append(os.Environ(), "LESS="+cmp.Or(os.Getenv("LESS"), "FX")+" -R") // -R shows colors
		if cmd.Start() == nil {
			err := cmd.Wait()
			if err != nil {
				return fmt.Errorf("the pager %s failed: %w; set PAGER to another program, or to nothing", words[0], err)
			}
			return nil
		}
	}
	_, err := io.WriteString(env.Out, text)
	return err
}

func search(env *cli.Env, query string) error {
	found, err := manual.Search(query)
	if err != nil {
		return err
	}
	if env.Output == "name" || env.Output == "jsonl" {
		for _, r := range found.Results {
			err := env.PrintValue(r, r.Name, nil)
			if err != nil {
				return err
			}
		}
		return nil
	}
	return env.PrintValue(found, "", func() error {
		style := env.Style(env.Out)
		width, _ := terminalSize(env.Out)
		for _, r := range found.Results {
			title := r.Title
			if r.Section != "" {
				title += " > " + r.Section
			}
			fmt.Fprint(env.Out, wrap(style.Bold(r.Name)+" "+paint(style, dim, "("+title+")"), "", "    ", width))
			fmt.Fprint(env.Out, wrap(r.Excerpt, "    ", "    ", width))
		}
		switch {
		case env.Quiet:
		case len(found.Results) == 0:
			fmt.Fprintf(env.Err, "no page matches %q; `slipway docs` lists the pages\n", query)
		default:
			fmt.Fprintf(env.Err, "\nto read the first: slipway docs %s\n", found.Results[0].Name)
		}
		return nil
	})
}
