// Package secretcmd implements `slipway secret` and `slipway credential`.
package secretcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway secret`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("secret", "Manage the secrets that steps and services receive",
		setCommand(env), listCommand(env, "List a tenant's secrets, without their values", ci.SecretValue), removeCommand(env), rotateCommand(env))
}

func service(env *cli.Env) (slipwayv1connect.SecretServiceClient, error) {
	client, err := env.Client()
	if err != nil {
		return nil, err
	}
	return slipway.Service(client, slipwayv1connect.NewSecretServiceClient), nil
}

func setCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Store a secret from standard input",
		Long: `Store a new version of a secret. The value is read from standard input and cannot be
read back. A single line loses its line ending; anything else is stored unchanged.
Steps that are assigned from now on receive the new version. A service receives it with
its next deployment or restart, and the command lists those that still run an older one.

With --revoke, no deployment receives an older version again, not even a rollback. To revoke
them later, repeat the command with the current value.`,
		Example: `  slipway secret set NPM_TOKEN
  slipway secret set kubeconfig --protected < ~/.kube/config
  slipway secret set db-url --environment prod
  slipway secret set api-key --environment prod --revoke`,
		Args: cli.Exactly(1, "a name, and reads the value from standard input"),
	}
	protected := protectedFlag(cmd)
	environment := cmd.Flags().String("environment", "", "release it only to the deployments of this environment")
	revoke := cmd.Flags().Bool("revoke", false, "keep all older versions out of later deployments and rollbacks")
	link := cli.LinkFlags(cmd, "release it only to the runs and releases of this linked `REPO`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := ci.CheckSecretName(args[0]); err != nil {
			return cli.Usagef("%w; the value goes on standard input", err)
		}
		value, err := env.ReadSecret(cmd.Context(), "Value of "+args[0])
		if err != nil {
			return err
		}
		return set(cmd.Context(), env, &pb.SetSecretRequest{
			Name: args[0], Protected: protected(), Environment: *environment, Content: &pb.SetSecretRequest_Value{Value: value},
			Repo: link.Repo(), Path: link.Path, Revoke: *revoke,
		})
	}
	return cmd
}

// protectedFlag adds --protected and returns its value, which is nil when it was not given.
func protectedFlag(cmd *cobra.Command) func() *bool {
	value := cmd.Flags().Bool("protected", false, "release it only to runs of a protected ref; kept by later versions until --protected=false")
	return func() *bool {
		if !cmd.Flags().Changed("protected") {
			return nil
		}
		return value
	}
}

func set(ctx context.Context, env *cli.Env, req *pb.SetSecretRequest) error {
	secrets, err := service(env)
	if err != nil {
		return err
	}
	req.Tenant = env.Tenant
	res, err := secrets.SetSecret(ctx, req)
	if err != nil {
		return err
	}
	for _, w := range res.GetWarnings() {
		fmt.Fprintln(env.Err, "warning:", w)
	}
	s := res.GetSecret()
	return env.Print(s, s.GetName(), func() error {
		id := ci.SecretID{Kind: ci.SecretKind(s.GetKind()), Name: s.GetName()}
		verb := "stored"
		if res.Changed != nil && !res.GetChanged() {
			verb = "kept"
		}
		revoked := ""
		if req.GetRevoke() {
			revoked = "; older versions are revoked"
		}
		_, err := fmt.Fprintf(env.Out, "%s version %d of %s in tenant %s, for %s%s\n", verb, s.GetVersion(), id, s.GetTenant(), audience(s), revoked)
		serviceview.OutdatedSecrets(env.Err, s.GetOutdated())
		return err
	})
}

func audience(s *pb.Secret) string {
	switch environment := s.GetEnvironment(); {
	case environment != "" && s.GetProtected():
		return "protected releases in environment " + environment
	case environment != "":
		return "deployments in environment " + environment
	case s.GetRepo() != "" && s.GetProtected():
		return "protected runs of " + s.GetRepo()
	case s.GetRepo() != "":
		return "runs of " + s.GetRepo() + " except untrusted ones"
	case s.GetProtected():
		return "protected runs"
	}
	return "all runs except untrusted ones"
}

func listCommand(env *cli.Env, short string, kinds ...ci.SecretKind) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   short,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			secrets, err := service(env)
			if err != nil {
				return err
			}
			req := &pb.ListSecretsRequest{Tenant: env.Tenant}
			for _, kind := range kinds {
				req.Kinds = append(req.Kinds, string(kind))
			}
			res, err := secrets.ListSecrets(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetSecrets(), (*pb.Secret).GetName, func() error {
				return printTable(env, res.GetSecrets(), !slices.Contains(kinds, ci.SecretValue))
			})
		},
	}
}

func printTable(env *cli.Env, secrets []*pb.Secret, credentials bool) error {
	header := []string{"NAME", "VERSION", "PROTECTED", "SET", "BY"}
	if credentials {
		header = slices.Insert(header, 1, "KIND", "FOR")
	}
	scoped := slices.ContainsFunc(secrets, func(s *pb.Secret) bool { return s.GetEnvironment() != "" })
	if scoped {
		header = slices.Insert(header, 1, "ENVIRONMENT")
	}
	linked := slices.ContainsFunc(secrets, func(s *pb.Secret) bool { return s.GetRepo() != "" })
	if linked {
		header = slices.Insert(header, 1, "REPOSITORY")
	}
	roles := slices.ContainsFunc(secrets, func(s *pb.Secret) bool { return s.GetRole() != "" })
	if roles {
		header = append(header, "ROLE")
	}
	var rows [][]string
	for _, s := range secrets {
		row := []string{s.GetName(), strconv.Itoa(int(s.GetVersion())), "no", render.Ago(s.GetSetAt(), time.Now()), s.GetSetBy()}
		if s.GetProtected() {
			row[2] = "yes"
		}
		if credentials {
			row = slices.Insert(row, 1, s.GetKind(), s.GetTarget())
		}
		if scoped {
			row = slices.Insert(row, 1, cmp.Or(s.GetEnvironment(), "-"))
		}
		if linked {
			row = slices.Insert(row, 1, cmp.Or(s.GetRepo(), "-"))
		}
		if roles {
			row = append(row, cmp.Or(s.GetRole(), "-"))
		}
		if s.GetWarning() != "" {
			fmt.Fprintln(env.Err, "warning:", s.GetWarning())
		}
		rows = append(rows, row)
	}
	err := render.Table(env.Out, header, rows)
	for _, s := range secrets {
		serviceview.OutdatedSecrets(env.Err, s.GetOutdated())
	}
	return err
}

func removeCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a secret",
		Args:    cli.Exactly(1, "the name of a secret"),
	}
	environment := cmd.Flags().String("environment", "", "remove the secret of this environment")
	link := cli.LinkFlags(cmd, "remove the secret of this linked `REPO`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id := ci.SecretID{Kind: ci.SecretValue, Name: args[0]}
		if *environment != "" {
			id.Kind = ci.EnvironmentSecret(*environment)
		}
		return remove(cmd, env, id, link)
	}
	return previewview.WithDryRun(cmd)
}

func remove(cmd *cobra.Command, env *cli.Env, id ci.SecretID, link *cli.Link) error {
	secrets, err := service(env)
	if err != nil {
		return err
	}
	req := &pb.RemoveSecretRequest{Tenant: env.Tenant, Kind: string(id.Kind), Name: id.Name, Repo: link.Repo(), Path: link.Path}
	if environment, ok := id.Kind.Environment(); ok {
		req.Kind, req.Environment = string(ci.SecretValue), environment
	}
	change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveSecret{RemoveSecret: req}}
	if previewview.DryRun(cmd) {
		return previewview.Print(cmd, env, change)
	}
	res, err := secrets.RemoveSecret(cmd.Context(), req)
	if err != nil {
		return err
	}
	return env.Print(res, id.Name, func() error {
		_, err := fmt.Fprintf(env.Out, "removed %s\n", id)
		return err
	})
}

func rotateCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-key",
		Short: "Rotate the key that encrypts all tenants' secrets",
		Long: `Create a new wrapping key on the coordinators and re-encrypt the data keys with it.
The key that signs ID tokens is replaced too. Runs are not interrupted. Back up the
key file again afterwards.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			secrets, err := service(env)
			if err != nil {
				return err
			}
			res, err := secrets.RotateSecretsKey(cmd.Context(), &pb.RotateSecretsKeyRequest{})
			if err != nil {
				return err
			}
			return env.Print(res, res.GetKeyId(), func() error {
				_, err := fmt.Fprintf(env.Out, "the wrapping key is now %s (data keys re-encrypted: %d)\nback up %s from a coordinator\n",
					res.GetKeyId(), res.GetRewrapped(), res.GetKeyFile())
				return err
			})
		},
	}
}
