package secretcmd

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// CredentialCommand returns `slipway credential`.
func CredentialCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("credential", "Manage a tenant's logins for git servers and registries",
		cli.Noun("set", "Store a git or registry credential", setGitCommand(env), setRegistryCommand(env)),
		listCommand(env, "List a tenant's git and registry credentials", ci.SecretGit, ci.SecretRegistry),
		removeCredentialCommand(env))
}

func setGitCommand(env *cli.Env) *cobra.Command {
	var c pb.GitCredential
	var knownHosts string
	cmd := &cobra.Command{
		Use:   "git NAME --for URL",
		Short: "Store a token or SSH key for private repositories",
		Long: `Store the credential that checkouts use for all repositories at or below a URL,
submodules and LFS included. The most specific URL wins, and steps never see the
credential. Standard input is a token or password for an HTTP URL, and a private key
for an SSH URL.`,
		Example: `  slipway credential set git github --for https://github.com/acme < token.txt
  slipway credential set git deploy-key --for git@example.com:acme/api --known-hosts hosts.txt < id_ed25519`,
		Args: cli.Exactly(1, "a name for the credential"),
	}
	protected := protectedFlag(cmd)
	cmd.Flags().StringVar(&c.Url, "for", "", "URL of a repository, an organization or a server (required)")
	cmd.Flags().StringVar(&c.Username, "username", "", "user name that goes with the token (default x-access-token)")
	cmd.Flags().StringVar(&knownHosts, "known-hosts", "", "file with the SSH server's host keys, as ssh-keyscan prints them")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case c.GetUrl() == "":
			return cli.Usagef("name the repositories with --for URL")
		case ci.IsSSHRepo(c.GetUrl()) && knownHosts == "":
			return cli.Usagef("an SSH URL needs --known-hosts FILE; create it with `ssh-keyscan HOST` and verify the keys")
		case ci.IsSSHRepo(c.GetUrl()) && c.GetUsername() != "":
			return cli.Usagef("--username is for HTTP URLs; SSH takes the user from the repository's URL")
		}
		if knownHosts != "" {
			text, err := os.ReadFile(knownHosts)
			if err != nil {
				return fmt.Errorf("cannot read the known hosts: %w", err)
			}
			c.KnownHosts = string(text)
		}
		value, err := env.ReadSecret(cmd.Context(), "Token")
		if err != nil {
			return err
		}
		if ci.IsSSHRepo(c.GetUrl()) {
			c.SshKey = string(value)
		} else {
			c.Password = string(value)
		}
		return set(cmd.Context(), env, &pb.SetSecretRequest{Name: args[0], Protected: protected(), Content: &pb.SetSecretRequest_Git{Git: &c}})
	}
	return cmd
}

func setRegistryCommand(env *cli.Env) *cobra.Command {
	var c pb.RegistryLogin
	var role string
	cmd := &cobra.Command{
		Use:   "registry NAME --for HOST (--username USER | --aws-role ARN)",
		Short: "Store a login for a container registry",
		Long: `Store a registry login, with the password or token from standard input. A step uses
it to pull its image and to push when it lists NAME under registry_auth.

For Amazon ECR, a cluster administrator can name an IAM role instead. No password is
stored: the coordinators assume the role and get a recent login for each step and instance.`,
		Example: `  slipway credential set registry ghcr --for ghcr.io --username ci < token.txt
  slipway credential set registry ecr --for 123456789012.dkr.ecr.eu-west-1.amazonaws.com --aws-role arn:aws:iam::123456789012:role/shop-ecr`,
		Args: cli.Exactly(1, "a name for the credential"),
	}
	protected := protectedFlag(cmd)
	cmd.Flags().StringVar(&c.Registry, "for", "", "host of the registry; docker.io for Docker Hub (required)")
	cmd.Flags().StringVar(&c.Username, "username", "", "user name (required without --aws-role)")
	cmd.Flags().StringVar(&role, "aws-role", "", "log in to ECR as the IAM role with this `ARN`")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		req := &pb.SetSecretRequest{Name: args[0], Protected: protected(), RegistryRole: role, Content: &pb.SetSecretRequest_Registry{Registry: &c}}
		switch {
		case c.GetRegistry() == "", c.GetUsername() == "" && role == "":
			return cli.Usagef("a registry credential needs --for HOST and --username USER, or for ECR --aws-role ARN")
		case c.GetUsername() != "" && role != "":
			return cli.Usagef("use --username or --aws-role, not both")
		case role != "":
			return set(cmd.Context(), env, req)
		}
		value, err := env.ReadSecret(cmd.Context(), "Password or token")
		if err != nil {
			return err
		}
		c.Password = string(value)
		return set(cmd.Context(), env, req)
	}
	return cmd
}

func removeCredentialCommand(env *cli.Env) *cobra.Command {
	return previewview.WithDryRun(&cobra.Command{
		Use:     "rm git|registry NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a credential",
		Args:    cli.Exactly(2, "git or registry, and the credential's name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			kind := ci.SecretKind(args[0])
			if kind != ci.SecretGit && kind != ci.SecretRegistry {
				return cli.Usagef("the kind of credential is git or registry, not %q", args[0])
			}
			return remove(cmd, env, ci.SecretID{Kind: kind, Name: args[1]}, &cli.Link{})
		},
	})
}
