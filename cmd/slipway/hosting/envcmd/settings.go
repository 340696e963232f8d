package envcmd

import (
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// options are the flags of create and set.
type options struct {
	tier, domain, cert, key string
	pools, roles            []string
	reserved, noTLS         bool
	externalTLS             bool
	aws                     awsOptions
}

func (o *options) bind(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&o.tier, "tier", "", "`TIER`: development, staging or production")
	f.StringSliceVar(&o.pools, "pool", nil, "`POOL` whose agents are its hosts; repeat for several")
	f.BoolVar(&o.reserved, "reserved", false, "keep other environments and ordinary steps off its pools")
	f.StringVar(&o.domain, "domain", "", "`DOMAIN` of its services' host names, such as beta.example.com")
	f.StringVar(&o.cert, "tls-cert", "", "PEM `FILE` of the certificate chain for those host names")
	f.StringVar(&o.key, "tls-key", "", "PEM `FILE` of the private key (default: in the certificate's file)")
	f.BoolVar(&o.externalTLS, "external-tls", false, "use https URLs and order no certificates, because a load balancer terminates TLS")
	f.StringArrayVar(&o.roles, "iam-role", nil, "let the instances of a tenant or service assume an IAM role, as `TENANT[/SERVICE]=ARN`; an empty ARN removes it")
	o.aws.bind(cmd)
}

// settings returns what the given flags change.
func (o *options) settings(cmd *cobra.Command, env *cli.Env) (set *pb.EnvironmentSettings, err error) {
	set = &pb.EnvironmentSettings{Pools: o.pools}
	if cmd.Flags().Changed("tier") {
		set.Tier = &o.tier
	}
	if cmd.Flags().Changed("reserved") {
		set.Reserved = &o.reserved
	}
	if cmd.Flags().Changed("external-tls") {
		set.ExternalTls = &o.externalTLS
	}
	if cmd.Flags().Changed("domain") {
		set.Domain = &o.domain
	}
	if set.Roles, err = cli.Pairs("--iam-role", o.roles); err != nil {
		return nil, err
	}
	o.aws.apply(cmd, set)
	switch {
	case o.cert == "" && o.key != "":
		return nil, cli.Usagef("--tls-key needs --tls-cert")
	case o.noTLS && o.cert != "":
		return nil, cli.Usagef("use --no-tls or --tls-cert, not both")
	case o.noTLS:
		set.CertificatePem = new("")
	case o.cert != "":
		chain, err := env.ReadTextFlag(cmd.Context(), "--tls-cert", o.cert, "Certificate")
		if err != nil {
			return nil, err
		}
		if set.CertificatePem, set.KeyPem = &chain, chain; o.key != "" {
			set.KeyPem, err = env.ReadTextFlag(cmd.Context(), "--tls-key", o.key, "Private key")
		}
		return set, err
	}
	return set, nil
}

func report(env *cli.Env, verb string, e *pb.Environment, warnings []string) error {
	for _, w := range warnings {
		fmt.Fprintln(env.Err, "warning:", w)
	}
	return env.Print(e, e.GetName(), env.Line("%s environment %s: tier %s, pool %s, services at SERVICE.%s%s",
		verb, e.GetName(), e.GetTier(), pools(e), e.GetDomain(), accountNote(e)))
}

func createCommand(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "create ENV",
		Short: "Create an environment",
		Long: `Create an environment, which all tenants can deploy to. By default it has the tier
production, runs on the default pool, and has the domain ENV.localhost. This needs a
cluster administrator.`,
		Example: `  slipway env create beta --tier staging
  slipway env create prod --tier production --pool prod --reserved --domain apps.example.com`,
		Args: oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := o.settings(cmd, env)
			if err != nil {
				return err
			}
			environments, err := client(env)
			if err != nil {
				return err
			}
			res, err := environments.CreateEnvironment(cmd.Context(), &pb.CreateEnvironmentRequest{Name: args[0], Settings: settings})
			if err != nil {
				return err
			}
			return report(env, "created", res.GetEnvironment(), res.GetWarnings())
		},
	}
	o.bind(cmd)
	return cmd
}

func setCommand(env *cli.Env) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "set ENV",
		Short: "Change an environment's settings",
		Long: `Change the settings that the flags name, and keep the others. --pool replaces the list
of pools. This needs a cluster administrator.`,
		Example: `  slipway env set prod --tls-cert fullchain.pem --tls-key key.pem
  slipway env set prod --iam-role shop=arn:aws:iam::123456789012:role/shop
  slipway env set prod --aws-role arn:aws:iam::210987654321:role/slipway --aws-region eu-west-1`,
		Args: oneName,
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := o.settings(cmd, env)
			if err != nil {
				return err
			}
			if proto.Size(settings) == 0 {
				return cli.Usagef("name a setting to change; see `slipway env set --help`")
			}
			environments, err := client(env)
			if err != nil {
				return err
			}
			req := &pb.UpdateEnvironmentRequest{Name: args[0], Settings: settings}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_UpdateEnvironment{UpdateEnvironment: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := environments.UpdateEnvironment(cmd.Context(), req)
			if err != nil {
				return err
			}
			return report(env, "updated", res.GetEnvironment(), res.GetWarnings())
		},
	}
	o.bind(cmd)
	cmd.Flags().BoolVar(&o.noTLS, "no-tls", false, "remove the certificate")
	return previewview.WithDryRun(cmd)
}
