// Package versioncmd implements `slipway version`.
package versioncmd

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/version"
)

// Command returns `slipway version`.
func Command(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version",
		Args:  cli.AtMost(0),
		RunE: func(*cobra.Command, []string) error {
			if env.Output == "table" || env.Output == "name" {
				_, err := fmt.Fprintf(env.Out, "slipway %s\n", version.String())
				return err
			}
			raw, err := json.Marshal(map[string]string{"version": version.Version, "build": version.String()})
			if err != nil {
				return err
			}
			return env.PrintRaw(raw)
		},
	}
}
