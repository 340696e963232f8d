// Package providercmd implements `slipway provider`.
package providercmd

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway provider`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("provider", "Manage sign-in providers", setCommand(env), listCommand(env), removeCommand(env))
}

func setCommand(env *cli.Env) *cobra.Command {
	var p pb.Provider
	var existingUsers string
	cmd := &cobra.Command{
		Use:   "set NAME --client-id ID",
		Short: "Add or replace an OIDC provider or a GitHub OAuth app",
		Long: `Add a sign-in provider, or replace all of its settings. The command reads the client
secret from standard input. Register PUBLIC_URL/auth/callback/NAME with the provider
as the redirect URI.

To change the issuer of a provider that has users, pass --existing-users.`,
		Example: `  slipway provider set sso --issuer https://sso.example.com --client-id slipway < client-secret
  slipway provider set github --kind github --client-id Ov23li --allow-group acme < client-secret`,
		Args: cli.Exactly(1, "a name for the provider"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if p.Name = args[0]; p.GetClientId() == "" || p.GetKind() == "oidc" && p.GetUrl() == "" {
				return cli.Usagef("a provider needs --client-id, and an OIDC provider also --issuer")
			}
			providers, err := cli.Service(env, slipwayv1connect.NewProviderServiceClient)
			if err != nil {
				return err
			}
			secret, err := env.ReadSecret(cmd.Context(), "Client secret")
			if err != nil {
				return err
			}
			res, err := providers.SetProvider(cmd.Context(), &pb.SetProviderRequest{Provider: &p, ClientSecret: string(secret), ExistingUsers: existingUsers})
			if err != nil {
				return err
			}
			return env.Print(res.GetProvider(), p.GetName(), env.Line("saved provider %s; its redirect URI is %s", p.GetName(), res.GetProvider().GetRedirectUrl()))
		},
	}
	f := cmd.Flags()
	f.StringVar(&p.Kind, "kind", "oidc", "use the protocol `KIND`: oidc or github")
	f.StringVar(&p.Url, "issuer", "", "`URL` of the OIDC issuer or of GitHub Enterprise (default for github: https://github.com)")
	f.StringVar(&p.ClientId, "client-id", "", "`ID` of the OAuth client (required)")
	f.StringVar(&p.DisplayName, "display-name", "", "label the sign-in button with `TEXT`")
	f.StringArrayVar(&p.AllowedGroups, "allow-group", nil, "let only members of `GROUP` sign in (repeatable; required for github.com and Google)")
	f.StringSliceVar(&p.Scopes, "scope", nil, "request the OIDC `SCOPE` (repeatable; default: profile, email, and groups if offered)")
	f.StringVar(&p.GroupsClaim, "groups-claim", "", "read groups from the OIDC claim `NAME` (default groups; hd for Google)")
	f.BoolVar(&p.Forge, "forge", false, "link each user's account on the issuer, which is a forge such as Gitea")
	f.StringVar(&existingUsers, "existing-users", "", "with a new issuer, say `WHO` its users are: same keeps their names, roles and removals; different makes them new users")
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List sign-in providers",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			providers, err := cli.Service(env, slipwayv1connect.NewProviderServiceClient)
			if err != nil {
				return err
			}
			res, err := providers.ListProviders(cmd.Context(), &pb.ListProvidersRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetProviders(), (*pb.Provider).GetName, func() error {
				var rows [][]string
				for _, p := range res.GetProviders() {
					rows = append(rows, []string{p.GetName(), p.GetKind(), p.GetUrl(), cmp.Or(strings.Join(p.GetAllowedGroups(), ","), "(all)"), p.GetRedirectUrl()})
				}
				return render.Table(env.Out, []string{"PROVIDER", "KIND", "ISSUER", "ALLOWED GROUPS", "REDIRECT URI"}, rows)
			})
		},
	}
}

func removeCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a provider and end the access of its users",
		Args:    cli.Exactly(1, "a provider"),
		RunE: func(cmd *cobra.Command, args []string) error {
			providers, err := cli.Service(env, slipwayv1connect.NewProviderServiceClient)
			if err != nil {
				return err
			}
			req := &pb.RemoveProviderRequest{Name: args[0]}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveProvider{RemoveProvider: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			if err := previewview.Confirm(cmd, env, change, "remove provider "+args[0]+" and end the access of its users"); err != nil {
				return err
			}
			res, err := providers.RemoveProvider(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("removed provider %s", args[0]))
		},
	})
}
