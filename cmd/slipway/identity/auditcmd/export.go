package auditcmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func exportCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "export",
		Short: "Export the complete audit log with its hashes and signed checkpoints",
		Long: `Export the audit log of all tenants, including archived entries, to standard output.
The format is always JSON Lines. "slipway audit verify" checks it without a server.`,
		Example: `  slipway audit export > audit.jsonl`,
		Args:    cli.AtMost(0),
		RunE:    func(cmd *cobra.Command, _ []string) error { return export(cmd.Context(), env) },
	}
}

func export(ctx context.Context, env *cli.Env) error {
	service, err := cli.Service(env, slipwayv1connect.NewAuditServiceClient)
	if err != nil {
		return err
	}
	for cursor, entries := "", 0; ; {
		page, err := service.ExportAudit(ctx, &pb.ExportAuditRequest{Cursor: cursor})
		if err != nil {
			return err
		}
		if _, err := io.WriteString(env.Out, page.GetText()); err != nil {
			return err
		}
		for _, warning := range page.GetWarnings() {
			fmt.Fprintln(env.Err, "warning: the export is incomplete:", render.OneLine(warning))
		}
		if entries += strings.Count("\n"+page.GetText(), "\n"+`{"seq":`); !env.Quiet {
			fmt.Fprintf(env.Err, "exported %s\n", render.Count(entries, "entry"))
		}
		if cursor = page.GetNext(); cursor == "" {
			return nil
		}
	}
}

func keyCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "key",
		Short:   "Print the public key that verifies exports of the audit log",
		Example: `  slipway audit key > audit.key`,
		Args:    cli.AtMost(0),
		RunE:    func(cmd *cobra.Command, _ []string) error { return printKey(cmd.Context(), env) },
	}
}

func printKey(ctx context.Context, env *cli.Env) error {
	service, err := cli.Service(env, slipwayv1connect.NewAuditServiceClient)
	if err != nil {
		return err
	}
	res, err := service.GetAuditKey(ctx, &pb.GetAuditKeyRequest{})
	if err != nil {
		return err
	}
	return env.Print(res, res.GetPublicKey(), env.Line("%s", res.GetPublicKey()))
}

func rotateKeyCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-key",
		Short: "Replace the key that signs exports of the audit log",
		Long: `Replace the key that signs exports of the audit log, and print the new public key.
Later exports verify only with the new key, and earlier ones only with the old key, so
keep both. See "slipway docs operate/runbooks#rotate-the-audit-signing-key".`,
		Example: `  slipway audit rotate-key --yes > new.key`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cluster, err := cli.Service(env, slipwayv1connect.NewClusterServiceClient)
			if err != nil {
				return err
			}
			if err := env.Confirm(cmd.Context(), "replace the audit signing key, so that later exports verify only with the new one"); err != nil {
				return err
			}
			if _, err := cluster.RotateKeys(cmd.Context(), &pb.RotateKeysRequest{What: "audit"}); err != nil {
				return err
			}
			if err := printKey(cmd.Context(), env); err != nil {
				return fmt.Errorf("the key was replaced; print it with `slipway audit key`: %w", err)
			}
			if !env.Quiet {
				fmt.Fprintln(env.Err, "keep the old public key for earlier exports, and back up the coordinators' secrets_key_file")
			}
			return nil
		},
	}
}
