package resultscmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// AnnotationsCommand returns `slipway annotations`.
func AnnotationsCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "annotations [RUN[/STEP]]",
		Short:   "Show the lint findings and notes of a run (default the latest)",
		Example: "  slipway annotations ci#12/lint",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			run, step, err := runAndStep(cmd.Context(), env, args)
			if err != nil {
				return err
			}
			service, err := cli.Service(env, slipwayv1connect.NewResultServiceClient)
			if err != nil {
				return err
			}
			res, err := service.ListAnnotations(cmd.Context(), &pb.ListAnnotationsRequest{Run: run, Step: step, Limit: everything})
			if err != nil {
				return err
			}
			err = cli.PrintList(env, res, res.GetAnnotations(), position, func() error { return printAnnotations(env.Out, res.GetAnnotations()) })
			warn(env, res.GetProblems(), res.GetOmitted())
			return err
		},
	}
}

// position returns FILE:LINE:COLUMN, as far as it is known.
func position(a *pb.Annotation) string {
	text := render.OneLine(a.GetFile())
	for _, n := range []int32{a.GetLine(), a.GetColumn()} {
		if n == 0 {
			break
		}
		text += fmt.Sprintf(":%d", n)
	}
	return text
}

func printAnnotations(w io.Writer, list []*pb.Annotation) error {
	var b strings.Builder
	if len(list) == 0 {
		b.WriteString("no annotations\n")
	}
	for _, a := range list {
		if a.GetFormat() != string(ci.ReportCheckstyle) {
			fmt.Fprintf(&b, "%s [%s]:\n%s\n", position(a), a.GetStep(), indent(a.GetMessage()))
			continue
		}
		origin := strings.TrimSpace(a.GetStep() + " " + a.GetRule())
		fmt.Fprintf(&b, "%s: %s: %s [%s]\n", position(a), a.GetLevel(), render.OneLine(a.GetMessage()), render.OneLine(origin))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
