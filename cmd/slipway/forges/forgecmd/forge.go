// Package forgecmd implements `slipway forge`.
package forgecmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway forge`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("forge", "Connect GitHub and Gitea servers", addCommand(env), listCommand(env), removeCommand(env))
}

func service(env *cli.Env) (slipwayv1connect.ForgeServiceClient, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	return slipway.Service(cl, slipwayv1connect.NewForgeServiceClient), nil
}

// addOptions name the files that hold the request's secrets.
type addOptions struct{ token, appKey, ca, webhookSecret string }

func addCommand(env *cli.Env) *cobra.Command {
	var req pb.AddForgeRequest
	var files addOptions
	cmd := &cobra.Command{
		Use:   "add github|gitea",
		Short: "Add a forge, or replace its credentials",
		Long: `Add a GitHub or Gitea server, with the account that Slipway acts as there. Use gitea
for Forgejo. The access token is read from standard input, verified and stored
encrypted. Adding a name again replaces its credentials.

Plain git needs no forge: see slipway repo link.`,
		Example: `  slipway forge add gitea --url https://git.example.com < token.txt
  slipway forge add github --app-id 12345 --app-key-file app.pem
  slipway forge add github --name ghe --url https://github.example.com < token.txt`,
		Args: cli.Exactly(1, "github or gitea"),
		RunE: func(cmd *cobra.Command, args []string) error {
			forges, err := service(env)
			if err != nil {
				return err
			}
			req.Kind = args[0]
			if err := files.read(cmd.Context(), env, &req); err != nil {
				return err
			}
			res, err := forges.AddForge(cmd.Context(), &req)
			if err != nil {
				return err
			}
			f := res.GetForge()
			return env.Print(f, f.GetName(), func() error {
				_, err := fmt.Fprintf(env.Out, "added forge %s: %s as %s\nlink a repository with: slipway repo link %[2]s/OWNER/NAME\n",
					f.GetName(), f.GetUrl(), render.OneLine(f.GetAccount()))
				return err
			})
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&req.Name, "name", "", "name of the forge in Slipway (default: github or gitea)")
	fl.StringVar(&req.Url, "url", "", "address of the forge's web interface (default for github: https://github.com)")
	fl.StringVar(&files.token, "token-file", "", "file with the access token (default: standard input)")
	fl.StringVar(&req.AppId, "app-id", "", "ID of a GitHub App, in place of a token")
	fl.StringVar(&files.appKey, "app-key-file", "", "PEM file with the App's private key (default: standard input)")
	fl.StringVar(&files.ca, "forge-ca-file", "", "PEM file of CA certificates used to verify the forge")
	fl.StringVar(&files.webhookSecret, "webhook-secret-file", "", "file with the secret that signs webhooks (default: generate one)")
	return cmd
}

func (o addOptions) read(ctx context.Context, env *cli.Env, req *pb.AddForgeRequest) (err error) {
	switch app := req.GetAppId() != ""; {
	case req.GetKind() != "github" && req.GetKind() != "gitea":
		return cli.Usagef("a forge is github or gitea, not %q; plain git needs only `slipway repo link URL`", req.GetKind())
	case req.GetKind() == "gitea" && req.GetUrl() == "":
		return cli.Usagef("name the Gitea server with --url")
	case app && o.token != "", !app && o.appKey != "":
		return cli.Usagef("give either a token, or --app-id with --app-key-file")
	case app:
		req.AppPrivateKey, err = env.ReadTextFlag(ctx, "--app-key-file", cmp.Or(o.appKey, "-"), "Private key")
	default:
		req.Token, err = env.ReadTextFlag(ctx, "--token-file", cmp.Or(o.token, "-"), "Access token")
	}
	if err != nil {
		return err
	}
	if req.CaCertificates, err = env.ReadTextFlag(ctx, "--forge-ca-file", o.ca, "CA certificates"); err != nil {
		return err
	}
	req.WebhookSecret, err = env.ReadTextFlag(ctx, "--webhook-secret-file", o.webhookSecret, "Webhook secret")
	return err
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the forges",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			forges, err := service(env)
			if err != nil {
				return err
			}
			res, err := forges.ListForges(cmd.Context(), &pb.ListForgesRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetForges(), (*pb.Forge).GetName, func() error {
				var rows [][]string
				for _, f := range res.GetForges() {
					rows = append(rows, []string{f.GetName(), f.GetKind(), f.GetUrl(), f.GetAccount(), f.GetWebhookUrl()})
				}
				return render.Table(env.Out, []string{"FORGE", "KIND", "URL", "ACCOUNT", "WEBHOOK"}, rows)
			})
		},
	}
}

func removeCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:   "rm FORGE",
		Short: "Remove a forge that no linked repository uses",
		Args:  cli.Exactly(1, "a forge"),
		RunE: func(cmd *cobra.Command, args []string) error {
			forges, err := service(env)
			if err != nil {
				return err
			}
			req := &pb.RemoveForgeRequest{Name: args[0]}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveForge{RemoveForge: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := forges.RemoveForge(cmd.Context(), req)
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error {
				_, err := fmt.Fprintf(env.Out, "removed forge %s\n", args[0])
				return err
			})
		},
	})
}
