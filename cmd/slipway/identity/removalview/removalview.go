// Package removalview shows what the removal of a service, user or tenant affects.
package removalview

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Client returns the client of RemovalService.
func Client(env *cli.Env) (slipwayv1connect.RemovalServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewRemovalServiceClient)
}

// Flags adds --dry-run and --reason.
func Flags(cmd *cobra.Command, dryRun *bool, reason *string) {
	cmd.Flags().BoolVar(dryRun, "dry-run", false, "only list what depends on it")
	cmd.Flags().StringVarP(reason, "reason", "m", "", "record `TEXT` in the audit log")
}

// Print prints a plan as the result of a command.
func Print(env *cli.Env, plan *pb.RemovalPlan) error {
	return cli.PrintList(env, plan, plan.GetDependents(), (*pb.Dependent).GetName, func() error {
		if len(plan.GetDependents()) == 0 {
			_, err := fmt.Fprintf(env.Out, "nothing depends on %s\n", plan.GetName())
			return err
		}
		return Table(env.Out, plan.GetDependents())
	})
}

// Show prints a plan on standard error. The plan may be nil.
func Show(env *cli.Env, plan *pb.RemovalPlan) error {
	if len(plan.GetDependents()) == 0 {
		return nil
	}
	return Table(env.Err, plan.GetDependents())
}

// Confirm shows a plan, also with --yes, and asks whether to continue.
func Confirm(ctx context.Context, env *cli.Env, plan *pb.RemovalPlan, what string) error {
	if err := Show(env, plan); err != nil {
		return err
	}
	return env.Confirm(ctx, what)
}

// Count returns the number of dependents with an effect.
func Count(plan *pb.RemovalPlan, effect string) (n int) {
	for _, d := range plan.GetDependents() {
		if d.GetEffect() == effect {
			n++
		}
	}
	return n
}

// Table prints one row for each dependent.
func Table(w io.Writer, dependents []*pb.Dependent) error {
	var rows [][]string
	for _, d := range dependents {
		rows = append(rows, []string{d.GetEffect(), d.GetKind(), d.GetName(), d.GetDetail()})
	}
	return render.Table(w, []string{"EFFECT", "KIND", "NAME", "DETAIL"}, rows)
}
