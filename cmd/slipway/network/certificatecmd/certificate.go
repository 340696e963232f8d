// Package certificatecmd implements `slipway certificate` and `slipway acme`.
package certificatecmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway certificate`.
func Command(env *cli.Env) *cobra.Command {
	cmd := cli.Noun("certificate", "Manage the HTTPS certificates of services",
		listCommand(env), addCommand(env), removeCommand(env), retryCommand(env))
	cmd.Aliases = append(cmd.Aliases, "cert")
	return cmd
}

func dial(env *cli.Env) (slipwayv1connect.CertificateServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewCertificateServiceClient)
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListCertificatesRequest
	cmd := &cobra.Command{
		Use:     "ls [ENV]",
		Aliases: []string{"list"},
		Short:   "List certificates, and why an order has failed",
		Example: `  slipway certificate ls prod --service shop`,
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := dial(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = strings.Join(args, ""), env.Tenant
			res, err := api.ListCertificates(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetCertificates(), (*pb.TlsCertificate).GetName, func() error {
				err := printCertificates(env, res.GetCertificates())
				for _, n := range res.GetNames() {
					if n.GetProblem() != "" {
						fmt.Fprintf(env.Out, "\n%s has no HTTPS: %s\n", n.GetName(), n.GetProblem())
					}
				}
				return err
			})
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list only the certificates of the service with this `NAME`")
	return cmd
}

func printCertificates(env *cli.Env, all []*pb.TlsCertificate) error {
	var rows [][]string
	for _, c := range all {
		rows = append(rows, []string{
			c.GetName(), cmp.Or(c.GetEnvironment(), "-"), c.GetSource(), c.GetState(), when(c.GetNotAfter()), when(c.GetNextOrder()),
			cmp.Or(strings.Join(c.GetServices(), ", "), "-"),
		})
	}
	err := render.Table(env.Out, []string{"NAME", "ENVIRONMENT", "SOURCE", "STATE", "EXPIRES", "NEXT ORDER", "SERVICES"}, rows)
	for _, c := range all {
		if c.GetProblem() != "" {
			fmt.Fprintf(env.Out, "\n%s: %s\n", c.GetName(), render.OneLine(c.GetProblem()))
		}
	}
	return err
}

func when(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().Local().Format("2006-01-02 15:04")
}

func addCommand(env *cli.Env) *cobra.Command {
	var chain, key string
	cmd := &cobra.Command{
		Use:   "add ENV --cert FILE",
		Short: "Upload your own certificate",
		Long: `Upload a certificate for the host names that the tenant's services have in an environment.
It serves every such name that it covers, without a deployment, and replaces an uploaded
certificate with the same first name. This needs the tenant's admin.`,
		Example: `  slipway certificate add prod --cert fullchain.pem --key key.pem`,
		Args:    cli.Exactly(1, "an environment"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if chain == "" {
				return cli.Usagef("name the certificate chain with --cert")
			}
			req := &pb.UploadCertificateRequest{Tenant: env.Tenant, Environment: args[0]}
			if req.CertificatePem, err = env.ReadTextFlag(cmd.Context(), "--cert", chain, "Certificate"); err != nil {
				return err
			}
			if req.KeyPem, err = env.ReadTextFlag(cmd.Context(), "--key", key, "Private key"); err != nil {
				return err
			}
			api, err := dial(env)
			if err != nil {
				return err
			}
			res, err := api.UploadCertificate(cmd.Context(), req)
			if err != nil {
				return err
			}
			for _, w := range res.GetWarnings() {
				fmt.Fprintln(env.Err, "warning:", w)
			}
			c := res.GetCertificate()
			return env.Print(c, c.GetName(), env.Line("added the certificate for %s in %s, valid until %s; it serves %s",
				strings.Join(c.GetDnsNames(), ", "), args[0], c.GetNotAfter().AsTime().Format(time.DateOnly),
				cmp.Or(strings.Join(c.GetServices(), ", "), "no service, because another certificate lasts longer")))
		},
	}
	cmd.Flags().StringVar(&chain, "cert", "", "PEM `FILE` of the certificate, followed by its intermediates")
	cmd.Flags().StringVar(&key, "key", "", "PEM `FILE` of the private key (default: in the certificate's file)")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	var req pb.RemoveCertificateRequest
	cmd := &cobra.Command{
		Use:     "rm ENV NAME",
		Aliases: []string{"remove"},
		Short:   "Delete a certificate and its key",
		Long: `Delete a certificate and its key. Its names have no HTTPS until another one covers them.
For a service with tls: auto, a new one is ordered. This needs the tenant's admin.`,
		Example: `  slipway certificate rm prod shop.example.com`,
		Args:    cli.Exactly(2, "an environment and a certificate's name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := dial(env)
			if err != nil {
				return err
			}
			req.Tenant, req.Environment, req.Name = env.Tenant, args[0], args[1]
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveCertificate{RemoveCertificate: &req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			if err := previewview.Confirm(cmd, env, change, "delete the certificate for "+args[1]+" in "+args[0]); err != nil {
				return err
			}
			res, err := api.RemoveCertificate(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, args[1], env.Line("deleted the certificate for %s in %s", args[1], args[0]))
		},
	}
	cmd.Flags().BoolVar(&req.Automatic, "automatic", false, "delete the automatic certificate, if an uploaded one has the same name")
	return previewview.WithDryRun(cmd)
}

func retryCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "retry ENV NAME",
		Short:   "Repeat a failed order without waiting for its backoff",
		Example: `  slipway certificate retry prod shop.example.com`,
		Args:    cli.Exactly(2, "an environment and a host name"),
		RunE: func(cmd *cobra.Command, args []string) error {
			api, err := dial(env)
			if err != nil {
				return err
			}
			res, err := api.RetryCertificate(cmd.Context(), &pb.RetryCertificateRequest{Tenant: env.Tenant, Environment: args[0], Name: args[1]})
			if err != nil {
				return err
			}
			c := res.GetCertificate()
			if c.GetProblem() != "" {
				return env.Print(c, args[1], env.Line("the order for %s waits until %s: %s", args[1], when(c.GetNextOrder()), c.GetProblem()))
			}
			return env.Print(c, args[1], env.Line("ordering the certificate for %s; see `slipway certificate ls %s`", args[1], args[0]))
		},
	}
}
