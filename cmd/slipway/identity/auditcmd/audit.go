// Package auditcmd implements `slipway audit`.
package auditcmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway audit`.
func Command(env *cli.Env) *cobra.Command {
	var req pb.ListAuditRequest
	var since time.Duration
	list := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List changes made by users and tokens, newest first",
		Example: `  slipway audit ls --run ci#12`,
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if req.Run, err = runview.Resolve(cmd.Context(), env, cl, req.GetRun(), runview.ToRead); err != nil {
				return err
			}
			if req.Sha, err = clone.Commit(cmd.Context(), req.GetSha()); err != nil {
				return err
			}
			if since > 0 {
				req.Since = timestamppb.New(time.Now().Add(-since))
			}
			req.Tenant = env.Tenant
			res, err := cl.Admin().ListAudit(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetEntries(), (*pb.AuditEntry).GetIndex, func() error {
				defer func() {
					if res.GetNext() != "" && !env.Quiet {
						fmt.Fprintf(env.Err, "for older ones: slipway audit ls --before %s\n", res.GetNext())
					}
				}()
				if len(res.GetEntries()) == 0 {
					_, err := fmt.Fprintln(env.Out, "no entries")
					return err
				}
				var rows [][]string
				for _, e := range res.GetEntries() {
					object := e.GetRun()
					if e.GetStep() != "" {
						object += "/" + e.GetStep()
					}
					rows = append(rows, []string{
						e.GetAt().AsTime().Local().Format(time.DateTime), e.GetActor(), e.GetAction(), cmp.Or(object, "-"),
						cmp.Or(e.GetReason(), "-"), cmp.Or(e.GetBefore(), "-"), cmp.Or(e.GetAfter(), "-"),
					})
				}
				return render.Table(env.Out, []string{"TIME", "WHO", "ACTION", "OBJECT", "REASON", "BEFORE", "AFTER"}, rows)
			})
		},
	}
	f := list.Flags()
	f.StringVar(&req.Run, "run", "", "show only changes to this `RUN`")
	f.StringVar(&req.Sha, "sha", "", "show only changes to runs of this `COMMIT`")
	f.StringVar(&req.Actor, "actor", "", "show only changes by actors whose name contains `TEXT`")
	f.StringVar(&req.Action, "action", "", "show only this `ACTION`, such as run.retry, or all of a noun, such as run")
	f.DurationVar(&since, "since", 0, "show only changes of the last `DURATION`")
	f.Int32Var(&req.Limit, "limit", 50, "show at most `N` entries, up to 500")
	f.StringVar(&req.Before, "before", "", "show only entries older than this `INDEX`")
	return cli.Noun("audit", "Read, export and verify the audit log", list, exportCommand(env), keyCommand(env), rotateKeyCommand(env), verifyCommand(env))
}
