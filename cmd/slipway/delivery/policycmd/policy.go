// Package policycmd implements `slipway policy`.
package policycmd

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Command returns `slipway policy`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("policy", "Manage the rules for merging and promoting", applyCommand(env), listCommand(env), showCommand(env), removeCommand(env))
}

func service(env *cli.Env) (slipwayv1connect.PolicyServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewPolicyServiceClient)
}

func clusterFlag(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, "cluster", false, "select the cluster's policy, even if the context has a tenant")
}

func describe(p *pb.Policy) string {
	if p.GetTenant() == "" {
		return "cluster policy " + p.GetName()
	}
	return "policy " + p.GetName() + " of tenant " + p.GetTenant()
}

func applyCommand(env *cli.Env) *cobra.Command {
	req := &pb.ApplyPolicyRequest{}
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Validate a policy file and store it as a new version",
		Long: `Validate a policy file and store it as a new version. It takes effect immediately.
A cluster administrator who names no tenant stores a cluster policy, which covers
all tenants. Otherwise the policy belongs to the tenant.`,
		Example: "  slipway policy apply -f production.yaml\n  slipway policy apply -f review.yaml --tenant shop --dry-run",
		Args:    cli.AtMost(0),
	}
	cmd.Flags().StringVarP(&req.File, "file", "f", "", "read the policy from `FILE`, or from standard input for -")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "validate the file and list its effects, without storing it")
	clusterFlag(cmd, &req.Cluster)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var text []byte
		var err error
		switch req.GetFile() {
		case "":
			return cli.Usagef("name the policy file with -f")
		case "-":
			text, err = env.ReadWorkflow(cmd.Context(), "-")
		default:
			text, err = os.ReadFile(req.GetFile())
		}
		if err != nil {
			return fmt.Errorf("cannot read the policy: %w", err)
		}
		if !utf8.Valid(text) || len(text) > spec.MaxBytes { // a request cannot carry it
			_, problems := spec.ParsePolicy(text, req.GetFile(), nil)
			return cli.Usagef("cannot use this policy: %s", cmp.Or(problems.Errors().Error(), "save the file as UTF-8"))
		}
		policies, err := service(env)
		if err != nil {
			return err
		}
		req.Tenant, req.Text = env.Tenant, string(text)
		res, err := policies.ApplyPolicy(cmd.Context(), req)
		if err != nil {
			return err
		}
		for _, w := range res.GetWarnings() {
			place := w.GetFile()
			if w.GetLine() > 0 {
				place += fmt.Sprintf(":%d:%d", w.GetLine(), w.GetColumn())
			}
			fmt.Fprintf(env.Err, "%s: warning: %s (%s)\n", place, w.GetMessage(), w.GetHint())
		}
		p := res.GetPolicy()
		result := fmt.Sprintf("stored version %d of %s", p.GetVersion(), describe(p))
		switch {
		case !res.GetChanged():
			result = describe(p) + " is unchanged"
		case req.GetDryRun():
			result = describe(p) + " is valid; nothing was stored"
		}
		return env.Print(res, p.GetName(), func() error {
			if req.GetDryRun() && len(res.GetEffects()) > 0 {
				return previewview.Table(env, res.GetEffects(), result)
			}
			err := removalview.Show(env, &pb.RemovalPlan{Dependents: res.GetEffects()})
			if err != nil {
				return err
			}
			return env.Line("%s", result)()
		})
	}
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the policies in effect",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			policies, err := service(env)
			if err != nil {
				return err
			}
			res, err := policies.ListPolicies(cmd.Context(), &pb.ListPoliciesRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetPolicies(), (*pb.Policy).GetName, func() error {
				if len(res.GetPolicies()) == 0 {
					return env.Line("no policies; add one with `slipway policy apply -f FILE`")()
				}
				return table(env, res.GetPolicies())
			})
		},
	}
}

func table(env *cli.Env, policies []*pb.Policy) error {
	var rows [][]string
	for _, p := range policies {
		rows = append(rows, []string{
			p.GetName(), cmp.Or(p.GetTenant(), "(cluster)"), strconv.Itoa(int(p.GetVersion())), cmp.Or(strings.Join(p.GetSections(), ", "), "(removed)"),
			p.GetApplies(), render.Ago(p.GetAppliedAt(), time.Now()), p.GetAppliedBy(),
		})
	}
	return render.Table(env.Out, []string{"NAME", "OWNER", "VERSION", "RULES", "APPLIES", "CHANGED", "BY"}, rows)
}

func showCommand(env *cli.Env) *cobra.Command {
	req, history := &pb.GetPolicyRequest{}, false
	cmd := &cobra.Command{
		Use:     "show NAME",
		Short:   "Print a policy file, or its history",
		Example: "  slipway policy show production --history\n  slipway policy show production --version 2 | slipway policy apply -f -",
		Args:    cli.Exactly(1, "the name of a policy"),
	}
	cmd.Flags().Int32Var(&req.Version, "version", 0, "print version `N` instead of the current one")
	cmd.Flags().BoolVar(&history, "history", false, "list the stored versions")
	clusterFlag(cmd, &req.Cluster)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		policies, err := service(env)
		if err != nil {
			return err
		}
		req.Tenant, req.Name = env.Tenant, args[0]
		res, err := policies.GetPolicy(cmd.Context(), req)
		if err != nil {
			return err
		}
		p := res.GetPolicy()
		if p.GetRemoved() && !history {
			return &cli.ExitError{Code: cli.ExitNotFound, Err: fmt.Errorf("%s was removed; --history lists its versions", describe(p))}
		}
		return env.Print(res, p.GetName(), func() error {
			if history {
				return table(env, res.GetHistory())
			}
			_, err := io.WriteString(env.Out, p.GetText())
			return err
		})
	}
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	req := &pb.RemovePolicyRequest{}
	cmd := &cobra.Command{
		Use:     "rm NAME",
		Aliases: []string{"remove"},
		Short:   "Remove a policy and keep its history",
		Args:    cli.Exactly(1, "the name of a policy"),
	}
	clusterFlag(cmd, &req.Cluster)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		policies, err := service(env)
		if err != nil {
			return err
		}
		req.Tenant, req.Name = env.Tenant, args[0]
		change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemovePolicy{RemovePolicy: req}}
		if previewview.DryRun(cmd) {
			return previewview.Print(cmd, env, change)
		}
		res, err := policies.RemovePolicy(cmd.Context(), req)
		if err != nil {
			return err
		}
		return env.Print(res, args[0], env.Line("removed policy %s", args[0]))
	}
	return previewview.WithDryRun(cmd)
}
