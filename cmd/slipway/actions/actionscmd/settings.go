// Package actionscmd implements `slipway actions`.
package actionscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway actions`.
func Command(env *cli.Env) *cobra.Command {
	runner := cli.Noun("runner", "Map runs-on labels to images and agents", buildRunnerCommand(env), setRunnerCommand(env), removeRunnerCommand(env))
	return cli.Noun("actions", "Configure how GitHub Actions workflows run", showCommand(env), setCommand(env), runner, serveCommand(env))
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show the host of actions, the allowed actions and the runners",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			settings, err := load(cmd.Context(), env)
			if err != nil {
				return err
			}
			return show(env, settings)
		},
	}
}

func setCommand(env *cli.Env) *cobra.Command {
	var host, username, caFile, tokenFile, publicTokenFile string
	var allow, shared []string
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Change the host of actions, or which actions are allowed",
		Long: `Change the settings that the flags name. This needs a cluster administrator.

A pattern is OWNER/REPO or OWNER/REPO@REF, in which * matches any text. One that starts with !
denies. The token is sent only for the repositories that --shared names, and every tenant can then
read those. The public token is sent for all others, to avoid the host's limit on anonymous
downloads, so it must have no access to private repositories. A new host discards the old one's
tokens and CA.`,
		Example: `  slipway actions set --allow 'actions/*' --allow 'acme/deploy@v2'
  slipway actions set --host https://git.example.com
  slipway actions set --token-file token.txt --shared 'acme/action-*'`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req, changed := &pb.SetActionsSettingsRequest{}, cmd.Flags().Changed
			if changed("host") {
				req.Host = &host
			}
			if changed("username") {
				req.Username = &username
			}
			if changed("allow") {
				req.Allow = patterns(allow)
			}
			if changed("shared") {
				req.Shared = patterns(shared)
			}
			for _, file := range []struct {
				flag, path, prompt string
				into               **string
			}{
				{"host-ca-file", caFile, "CA certificates", &req.CaPem},
				{"token-file", tokenFile, "Access token", &req.Token},
				{"public-token-file", publicTokenFile, "Token for public actions", &req.PublicToken},
			} {
				if changed(file.flag) {
					text, err := env.ReadTextFlag(cmd.Context(), "--"+file.flag, file.path, file.prompt)
					if err != nil {
						return err
					}
					*file.into = &text
				}
			}
			if proto.Size(req) == 0 {
				return cli.Usagef("name a setting to change; see `slipway actions set --help`")
			}
			return save(cmd.Context(), env, req)
		},
	}
	f := cmd.Flags()
	f.StringVar(&host, "host", "", "`URL` of the git server that has the actions; \"\" is https://github.com")
	f.StringVar(&caFile, "host-ca-file", "", "PEM `FILE` of CA certificates used to verify the host; \"\" uses the system's")
	f.StringVar(&tokenFile, "token-file", "", "`FILE` with an access token for the host; - reads standard input, and \"\" removes the token")
	f.StringVar(&publicTokenFile, "public-token-file", "", "`FILE` with a token without private access, for public actions; \"\" removes it")
	f.StringVar(&username, "username", "", "user `NAME` that goes with the token (default: git)")
	f.StringSliceVar(&shared, "shared", nil, "pattern of the private repositories that every tenant may read with the token; repeatable")
	f.StringSliceVar(&allow, "allow", nil, "pattern of the allowed actions and remote workflows; repeatable, and \"\" allows all")
	return cmd
}

func patterns(list []string) *pb.ActionPatterns {
	return &pb.ActionPatterns{Patterns: slices.DeleteFunc(list, func(pattern string) bool { return pattern == "" })}
}

func load(ctx context.Context, env *cli.Env) (*pb.ActionsSettings, error) {
	api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
	if err != nil {
		return nil, err
	}
	res, err := api.GetActionsSettings(ctx, &pb.GetActionsSettingsRequest{})
	return res.GetSettings(), err
}

func save(ctx context.Context, env *cli.Env, req *pb.SetActionsSettingsRequest) error {
	api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
	if err != nil {
		return err
	}
	res, err := api.SetActionsSettings(ctx, req)
	if err != nil {
		return err
	}
	return show(env, res.GetSettings())
}

func show(env *cli.Env, s *pb.ActionsSettings) error {
	return env.Print(s, s.GetHost(), func() error {
		host := s.GetHost()
		if s.GetCustomCa() {
			host += " (with its own CA)"
		}
		var public string
		if s.GetHasPublicToken() {
			public = "fetched with a token"
		}
		serviceview.Fields(env.Out, "Host", host, "Allowed", cmp.Or(strings.Join(s.GetAllow(), " "), "all actions"),
			"Shared", strings.Join(s.GetShared(), " "), "User name", s.GetUsername(), "Public", public)
		fmt.Fprintln(env.Out)
		return printRunners(env, s)
	})
}
