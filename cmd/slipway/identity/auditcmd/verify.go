package auditcmd

import (
	"crypto/ed25519"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/shared/identity/auditlog"
)

type verifyOptions struct {
	key, previous, previousKey string
	from                       uint64
}

func verifyCommand(env *cli.Env) *cobra.Command {
	var opt verifyOptions
	cmd := &cobra.Command{
		Use:   "verify FILE --key KEY",
		Short: "Verify an export of the audit log, without a server",
		Long: `Verify an export of the audit log, without a server. FILE is - for standard input.
The command names each changed, missing, reordered or inserted entry, and exits with 1
if there is one or if the export is truncated.`,
		Example: `  slipway audit verify audit.jsonl --key audit.key
  slipway audit verify audit.jsonl --key audit.key --previous last-month.jsonl
  slipway audit verify audit.jsonl --key new.key --previous last-month.jsonl --previous-key old.key`,
		Args: cli.Exactly(1, "an export file"),
		RunE: func(_ *cobra.Command, args []string) error {
			report, err := opt.verify(env, args[0])
			if err != nil {
				return err
			}
			if err := env.PrintValue(report, report.Head.Hash, func() error { return printReport(env.Out, report) }); err != nil || report.Valid {
				return err
			}
			return &cli.ExitError{Code: cli.ExitFailed}
		},
	}
	f := cmd.Flags()
	f.StringVar(&opt.key, "key", "", "the cluster's public `KEY` from \"slipway audit key\", or a file that contains it (required)")
	f.StringVar(&opt.previous, "previous", "", "also verify that the log extends this earlier export `FILE`; its first line is enough")
	f.StringVar(&opt.previousKey, "previous-key", "", "the `KEY` of the --previous export, if the key was rotated after it (default --key)")
	f.Uint64Var(&opt.from, "from", 1, "ignore the entries before number `N`, if they were deleted on purpose")
	return cmd
}

func (o verifyOptions) verify(env *cli.Env, name string) (*auditlog.Report, error) {
	key, err := readKey("--key", o.key)
	if err != nil {
		return nil, err
	}
	opt := auditlog.Options{Key: key, From: o.from}
	if opt.Previous, err = o.previousHead(key); err != nil {
		return nil, err
	}
	in := env.In
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, cli.Usagef("cannot read the export: %w", err)
		}
		defer f.Close()
		in = f
	}
	report, err := auditlog.Verify(in, opt)
	if err != nil {
		return nil, cli.Usagef("cannot verify %s: %w", name, err)
	}
	return report, nil
}

// previousHead returns the signed head of --previous, or nil. A retired key is trusted only for
// that head, never for the export that is being verified.
func (o verifyOptions) previousHead(key ed25519.PublicKey) (_ *auditlog.Checkpoint, err error) {
	if o.previous == "" {
		if o.previousKey != "" {
			return nil, cli.Usagef("--previous-key needs --previous")
		}
		return nil, nil
	}
	hint := "; if the key was rotated after that export, pass the old key as --previous-key"
	if o.previousKey != "" {
		hint = ""
		if key, err = readKey("--previous-key", o.previousKey); err != nil {
			return nil, err
		}
	}
	f, err := os.Open(o.previous)
	if err != nil {
		return nil, cli.Usagef("cannot read --previous: %w", err)
	}
	defer f.Close()
	head, err := auditlog.ReadHead(f, key)
	if err != nil {
		if head.Signature == "" { // not an export
			hint = ""
		}
		return nil, cli.Usagef("cannot use --previous %s: %w%s", o.previous, err, hint)
	}
	return &head, nil
}

// readKey never falls back to the key in the export, which a forger would replace too.
func readKey(flag, value string) (ed25519.PublicKey, error) {
	if value == "" {
		return nil, cli.Usagef("%s is required: give the output of `slipway audit key`, obtained separately from the export", flag)
	}
	if key, err := auditlog.ParseKey(value); err == nil {
		return key, nil
	}
	text, err := os.ReadFile(value)
	if err != nil {
		return nil, cli.Usagef("%s is neither 64 hexadecimal digits nor a readable file: %w", flag, err)
	}
	key, err := auditlog.ParseKey(string(text))
	if err != nil {
		return nil, cli.Usagef("cannot use %s %s: %w", flag, value, err)
	}
	return key, nil
}

func printReport(w io.Writer, r *auditlog.Report) error {
	if r.Valid {
		_, err := fmt.Fprintf(w, "ok: entries %d to %d of cluster %s are intact, as signed at %s\n",
			min(r.From, r.Head.Seq), r.Head.Seq, r.Head.Cluster, r.Head.At.Format(time.RFC3339))
		return err
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "line %d: %s: %s\n", p.Line, p.Kind, p.Message)
	}
	_, err := fmt.Fprintf(w, "verification failed: %s\n", render.Count(len(r.Problems)+r.Omitted, "problem"))
	return err
}
