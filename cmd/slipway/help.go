package main

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
)

// overview is the output of `slipway --help`. With the shell's prompt, it fits a terminal of 80 by 24 characters.
const overview = `Slipway builds, tests and hosts your services on your own fleet.

Usage: slipway COMMAND [flags], or slipway COMMAND --help

Start     try          Run this project's tests, as a pull request would
          dev          Run a complete fleet on this machine
          login        Sign in to a fleet
          init         Create this project's workflow and service file
          repo         Link a repository, so that pushes start runs
Build     run          Start a run
          status       Show this repository's builds and services
          runs         List, inspect, cancel and retry runs
          logs         Print the log of a run or step
          step         Explain, retry or open a shell in a step
Deploy    up           Build and deploy this directory
          service      Inspect and operate services
Operate   coordinator  Install or run a coordinator
          agent        Join, list and drain build hosts
          pool         Group hosts, and scale them with the queue
          doctor       Check this host and suggest fixes

"slipway help all" lists every command. "slipway docs" searches the manual.
`

// shortenHelp makes the overview the root's help, and moves the complete list to `slipway help all`.
func shortenHelp(root *cobra.Command) {
	completeHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if cmd != root {
			completeHelp(cmd, args)
			return
		}
		fmt.Fprint(cmd.OutOrStdout(), overview)
	})

	root.InitDefaultHelpCmd()
	commands := root.Commands()
	help := commands[slices.IndexFunc(commands, func(cmd *cobra.Command) bool { return cmd.Name() == "help" })]
	help.Use = "help [COMMAND | all]"
	help.Short = "Describe a command, or list all commands"
	help.Long = ""
	describe := help.Run
	help.Run = func(cmd *cobra.Command, args []string) {
		if !slices.Equal(args, []string{"all"}) {
			describe(cmd, args)
			return
		}
		root.InitDefaultHelpFlag()
		root.InitDefaultVersionFlag()
		completeHelp(root, nil)
	}
}
