package certificatecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ACMECommand returns `slipway acme`.
func ACMECommand(env *cli.Env) *cobra.Command {
	return cli.Noun("acme", "Configure the CA that issues automatic certificates", setCommand(env), showCommand(env), forgetCommand(env))
}

func setCommand(env *cli.Env) *cobra.Command {
	var req pb.SetAcmeRequest
	var directory, email, caFile, eabFile, profile string
	var weekly, perDomain int32
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Register the cluster at a CA, or change its settings",
		Long: `Register the cluster at an ACME CA, or change the settings that the flags name. After a
change of the directory, all automatic certificates are ordered again. This needs a cluster
administrator.`,
		Example: `  slipway acme set --directory https://acme-v02.api.letsencrypt.org/directory --email ops@example.com --agree-to-terms
  slipway acme set --coordinator-name ci.example.com`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			changed := cmd.Flags().Changed
			if changed("directory") {
				req.Directory = &directory
			}
			if changed("email") {
				req.Email = &email
			}
			if changed("weekly-certificates") {
				req.WeeklyCertificates = &weekly
			}
			if changed("domain-certificates") {
				req.DomainCertificates = &perDomain
			}
			if changed("certificate-profile") {
				req.Profile = &profile
			}
			if changed("directory-ca-file") {
				text, err := env.ReadTextFlag(cmd.Context(), "--directory-ca-file", caFile, "CA certificates")
				if err != nil {
					return err
				}
				req.CaPem = &text
			}
			if req.EabHmacKey, err = env.ReadTextFlag(cmd.Context(), "--eab-key-file", eabFile, "EAB key"); err != nil {
				return err
			}
			req.SetCoordinatorNames = changed("coordinator-name")
			req.CoordinatorNames = slices.DeleteFunc(req.CoordinatorNames, func(name string) bool { return name == "" })
			if proto.Size(&req) == 0 {
				return cli.Usagef("name a setting to change; see `slipway acme set --help`")
			}
			api, err := dial(env)
			if err != nil {
				return err
			}
			res, err := api.SetAcme(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res.GetAcme(), res.GetAcme().GetDirectory(), func() error { return printACME(env, res.GetAcme()) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&directory, "directory", "", "`URL` of the CA's ACME directory")
	f.StringVar(&caFile, "directory-ca-file", "", "PEM `FILE` of CA certificates used to verify the directory (default: the system's)")
	f.StringVar(&email, "email", "", "`ADDRESS` at which the CA can reach you")
	f.BoolVar(&req.AgreeToTerms, "agree-to-terms", false, "accept the CA's terms of service")
	f.StringVar(&req.EabKeyId, "eab-key-id", "", "key `ID` of an external account binding")
	f.StringVar(&eabFile, "eab-key-file", "", "`FILE` with the binding's HMAC key; - reads standard input")
	f.Int32Var(&weekly, "weekly-certificates", 0, "let each tenant get `N` new certificates in seven days (default 20)")
	f.Int32Var(&perDomain, "domain-certificates", 0,
		"let all tenants get `N` new certificates for one registered domain in seven days (default: 40 at Let's Encrypt, else no limit)")
	f.StringVar(&profile, "certificate-profile", "", "order certificates of the CA's profile `NAME`, such as shortlived")
	f.StringSliceVar(&req.CoordinatorNames, "coordinator-name", nil,
		"host `NAME` of the API to get a certificate for; repeat for several, or pass \"\" for none")
	return cmd
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "show",
		Short: "Show the ACME account and the coordinators' certificates",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := dial(env)
			if err != nil {
				return err
			}
			res, err := api.GetAcme(cmd.Context(), &pb.GetAcmeRequest{})
			if err != nil {
				return err
			}
			if res.GetAcme() == nil {
				return env.Print(&pb.Acme{}, "", env.Line("the cluster has no ACME account; create one with `slipway acme set`"))
			}
			return env.Print(res.GetAcme(), res.GetAcme().GetDirectory(), func() error { return printACME(env, res.GetAcme()) })
		},
	}
}

func printACME(env *cli.Env, a *pb.Acme) error {
	quota := fmt.Sprintf("%d new certificates for each tenant in seven days", a.GetWeeklyCertificates())
	if a.GetDomainCertificates() > 0 {
		quota += fmt.Sprintf(", and %d for each registered domain", a.GetDomainCertificates())
	}
	serviceview.Fields(env.Out, "Directory", a.GetDirectory(), "Account", a.GetAccount(), "E-mail", a.GetEmail(), "EAB key", a.GetEabKeyId(),
		"Profile", a.GetProfile(), "Quota", quota)
	if len(a.GetCoordinatorCertificates()) == 0 {
		return nil
	}
	fmt.Fprintln(env.Out)
	return printCertificates(env, a.GetCoordinatorCertificates())
}

func forgetCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm",
		Aliases: []string{"remove"},
		Short:   "Delete the ACME account and stop all renewals",
		Long:    `Delete the cluster's ACME account. Automatic certificates keep serving until they expire.`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := dial(env)
			if err != nil {
				return err
			}
			if err := env.Confirm(cmd.Context(), "delete the ACME account, and stop renewing all automatic certificates"); err != nil {
				return err
			}
			res, err := api.RemoveAcme(cmd.Context(), &pb.RemoveAcmeRequest{})
			if err != nil {
				return err
			}
			return env.Print(res, "", env.Line("deleted the ACME account"))
		},
	}
}
