package imagecmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

func mirrorCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("mirror", "Configure the cluster's mirror of public images",
		showMirrorCommand(env), setMirrorCommand(env), addRegistryCommand(env), removeRegistryCommand(env))
}

func showMirrorCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show the mirrored registries, their sizes and their last errors",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := cli.Service(env, slipwayv1connect.NewImageMirrorServiceClient)
			if err != nil {
				return err
			}
			res, err := api.GetImageMirror(cmd.Context(), &pb.GetImageMirrorRequest{})
			if err != nil {
				return err
			}
			return printMirror(env, res.GetMirror())
		},
	}
}

func setMirrorCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Turn the mirror on or off, or change its size",
		Example: `  slipway image mirror set --max-size 200Gi
  slipway image mirror set --enabled=false`,
		Args: cli.AtMost(0),
	}
	enabled := cmd.Flags().Bool("enabled", false, "pull through the mirror; with --enabled=false, hosts pull directly")
	maxSize := cmd.Flags().String("max-size", "", "`SIZE` beyond which the least recently used layers are deleted, such as 50Gi")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		req := &pb.UpdateImageMirrorRequest{}
		if cmd.Flags().Changed("enabled") {
			req.Enabled = enabled
		}
		if cmd.Flags().Changed("max-size") {
			size, err := spec.ParseSize(*maxSize)
			if err != nil {
				return cli.Usagef("--max-size: %v", err)
			}
			req.MaxBytes = &size
		}
		if req.Enabled == nil && req.MaxBytes == nil {
			return cli.Usagef("pass --enabled or --max-size")
		}
		return updateMirror(cmd.Context(), env, req)
	}
	return cmd
}

func addRegistryCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add REGISTRY",
		Short: "Mirror a registry, or replace its settings",
		Long: `Mirror a registry, or replace all its settings. Every tenant can then pull what that registry offers
to the coordinators without a login. A login only raises the rate limit: private images are never mirrored.`,
		Example: `  slipway image mirror add ghcr.io
  slipway image mirror add docker.io --username acme --password-file token.txt`,
		Args: cli.Exactly(1, "a registry as HOST or HOST:PORT"),
	}
	r := &pb.MirroredRegistrySettings{}
	f := cmd.Flags()
	f.StringVar(&r.Url, "endpoint", "", "`URL` at which the coordinators reach the registry (default: its name, with HTTPS)")
	f.StringVar(&r.Username, "username", "", "user `NAME` of the cluster's login")
	passwordFile := f.String("password-file", "", "`FILE` with that user's password or token; - reads standard input")
	caFile := f.String("registry-ca-file", "", "PEM `FILE` of additional CA certificates used to verify the registry")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		r.Name = args[0]
		r.Password, err = env.ReadTextFlag(cmd.Context(), "--password-file", *passwordFile, "Password")
		if err != nil {
			return err
		}
		r.CaPem, err = env.ReadTextFlag(cmd.Context(), "--registry-ca-file", *caFile, "CA certificates")
		if err != nil {
			return err
		}
		return updateMirror(cmd.Context(), env, &pb.UpdateImageMirrorRequest{AddRegistry: r})
	}
	return cmd
}

func removeRegistryCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm REGISTRY",
		Aliases: []string{"remove"},
		Short:   "Stop mirroring a registry, and delete its login and cached images",
		Args:    cli.Exactly(1, "a registry as HOST or HOST:PORT"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return updateMirror(cmd.Context(), env, &pb.UpdateImageMirrorRequest{RemoveRegistry: args[0]})
		},
	}
}

func updateMirror(ctx context.Context, env *cli.Env, req *pb.UpdateImageMirrorRequest) error {
	api, err := cli.Service(env, slipwayv1connect.NewImageMirrorServiceClient)
	if err != nil {
		return err
	}
	res, err := api.UpdateImageMirror(ctx, req)
	if err != nil {
		return err
	}
	return printMirror(env, res.GetMirror())
}

func printMirror(env *cli.Env, m *pb.ImageMirror) error {
	return cli.PrintList(env, m, m.GetRegistries(), (*pb.MirroredRegistry).GetName, func() error {
		state := "off"
		if m.GetEnabled() {
			state = "on"
		}
		if m.GetStatusError() != "" {
			fmt.Fprintf(env.Err, "warning: the sizes and errors are unknown: %s\n", m.GetStatusError())
		}
		fmt.Fprintf(env.Out, "The mirror is %s, and uses %s of %s.\n\n",
			state, ci.Size(m.GetUsedBytes()), ci.Size(m.GetMaxBytes()))
		var rows [][]string
		for _, r := range m.GetRegistries() {
			failure := "-"
			if r.GetLastError() != "" {
				failure = render.Ago(r.GetLastErrorAt(), time.Now()) + ": " + r.GetLastError()
			}
			rows = append(rows, []string{r.GetName(), r.GetUrl(), cmp.Or(r.GetUsername(), "-"), ci.Size(r.GetUsedBytes()), failure})
		}
		return render.Table(env.Out, []string{"REGISTRY", "ENDPOINT", "LOGIN", "SIZE", "LAST ERROR"}, rows)
	})
}
