// Package volumecmd implements `slipway volume`.
package volumecmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway volume`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("volume", "List, back up, restore and delete the volumes of services", listCommand(env), removeCommand(env),
		backupCommand(env), backupsCommand(env), restoreCommand(env), verifyCommand(env), undoCommand(env), downloadCommand(env),
		cancelCommand(env), removeBackupCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListVolumesRequest
	cmd := &cobra.Command{
		Use:     "ls [ENV]",
		Aliases: []string{"list"},
		Short:   "List volumes, including retained copies and those of removed services",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := serviceview.Hosting(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = strings.Join(args, ""), env.Tenant
			res, err := hosting.ListVolumes(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetVolumes(), serviceview.VolumePath, func() error { return serviceview.Volumes(env, res.GetVolumes()) })
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list only the volumes of the service with this `NAME`")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:     "rm ENV/SERVICE/NAME",
		Aliases: []string{"remove"},
		Short:   "Permanently delete a volume and its data",
		Long: `Permanently delete a volume and its data. No instance may be using it: remove the service
or scale it to 0 first. If the service is removed, the volume's retained copies are deleted too.
A volume on an unreachable host is retained instead, and its service starts with an empty one.
The command asks for confirmation unless you pass --yes.`,
		Example: `  slipway volume rm beta/postgres/data`,
		Args:    cli.Exactly(1, "a volume as ENV/SERVICE/NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			parts := strings.Split(args[0], "/")
			if len(parts) != 3 {
				return cli.Usagef("name the volume as ENV/SERVICE/NAME, as `slipway volume ls` does; a sandbox's volumes are deleted with the sandbox")
			}
			hosting, err := serviceview.Hosting(env)
			if err != nil {
				return err
			}
			req := &pb.RemoveVolumeRequest{Environment: parts[0], Service: parts[1], Name: parts[2], Tenant: env.Tenant, Confirm: args[0]}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveVolume{RemoveVolume: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			if err := previewview.Confirm(cmd, env, change, "permanently delete the data in volume "+args[0]); err != nil {
				return err
			}
			res, err := hosting.RemoveVolume(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("deleting volume %s", args[0]))
		},
	})
}
