// Package eventscmd implements `slipway events`.
package eventscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// options are the flags of `slipway events`.
type options struct {
	from   string
	run    string
	kinds  []string
	limit  int
	follow bool

	service, environment string
}

// Command returns `slipway events`.
func Command(env *cli.Env) *cobra.Command {
	var f options
	cmd := &cobra.Command{
		Use:   "events",
		Short: "List or follow cluster events",
		Long: `Print events about runs, steps, attempts, agents, tenants, tokens and members, and about
the releases, promotions, deployments and health of services, in order.

Each event has a cursor. Pass the last cursor you saw to --from to resume without
missing or repeating an event. Without --from, --follow starts at the present, and a
list starts at the oldest of the latest 100,000 events. Older events are read from S3.`,
		Example: `  slipway events --follow
  slipway events --follow --kind run.finished -o jsonl
  slipway events --follow --service shop --environment prod
  slipway events --run ci#12 --from 0`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.limit < 1 {
				return cli.Usagef("--limit must be 1 or more")
			}
			if env.Output == "json" || env.Output == "yaml" {
				if f.follow {
					return cli.Usagef("--follow prints events as they arrive; use -o jsonl or table")
				}
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if f.run, err = runview.Resolve(cmd.Context(), env, cl, f.run, runview.ToRead); err != nil {
				return err
			}
			if f.follow {
				return followEvents(cmd.Context(), env, cl, f)
			}
			return listEvents(cmd.Context(), env, cl, f)
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.from, "from", "", "start after `CURSOR`; 0 starts at the oldest of the latest 100,000 events, 1.0 at the first event ever")
	fl.StringVar(&f.run, "run", "", "show only events of this `RUN`")
	fl.StringVar(&f.service, "service", "", "show only events of this `SERVICE`")
	fl.StringVar(&f.environment, "environment", "", "show only events of services in this `ENVIRONMENT`")
	fl.StringSliceVar(&f.kinds, "kind", nil, "show only this `KIND`, such as run.finished, or all kinds of one object type, such as run (repeatable)")
	fl.IntVar(&f.limit, "limit", 1000, "show at most `N` events; does not apply to --follow")
	fl.BoolVarP(&f.follow, "follow", "f", false, "stream new events, switching to another member if one fails; use -o jsonl in scripts")
	return cmd
}

// listEvents prints what is there, from the oldest.
func listEvents(ctx context.Context, env *cli.Env, cl *slipway.Client, f options) error {
	events := slipway.Service(cl, slipwayv1connect.NewEventServiceClient)
	all := &pb.ListEventsResponse{Cursor: cmp.Or(f.from, "0")}
	for more := true; more && len(all.Events) < f.limit; {
		page, err := events.ListEvents(ctx, &pb.ListEventsRequest{
			From: all.GetCursor(), Run: f.run, Tenant: env.Tenant, Kinds: f.kinds, Limit: int32(min(f.limit-len(all.Events), 5000)),
			Service: f.service, Environment: f.environment,
		})
		if err != nil {
			return err
		}
		all.Events = append(all.Events, page.GetEvents()...)
		all.Cursor, more = page.GetCursor(), page.GetMore()
		all.More = more
	}
	err := cli.PrintList(env, all, all.GetEvents(), (*pb.Event).GetCursor, func() error {
		if len(all.GetEvents()) == 0 {
			_, err := fmt.Fprintln(env.Out, "no events")
			return err
		}
		var rows [][]string
		for _, e := range all.GetEvents() {
			rows = append(rows, eventCells(e))
		}
		return render.Table(env.Out, []string{"CURSOR", "TIME", "EVENT", "OF", "WHAT", "BY"}, rows)
	})
	if err == nil && env.Output == "table" && !env.Quiet {
		next := "continue with"
		if all.GetMore() {
			next = "there are more"
		}
		fmt.Fprintf(env.Err, "%s: slipway events --from %s\n", next, all.GetCursor())
	}
	return err
}

// followEvents prints events as they come, until Ctrl-C.
func followEvents(ctx context.Context, env *cli.Env, cl *slipway.Client, f options) error {
	// Whoever mistyped the server or the token shall hear it, and not wait.
	if _, err := cl.Info(ctx); err != nil {
		return err
	}
	cursor := f.from
	err := cl.Events(ctx, slipway.EventsOptions{
		From: f.from, Run: f.run, Tenant: env.Tenant, Kinds: f.kinds, Service: f.service, Environment: f.environment,
		At: func(at string) error { cursor = at; return nil },
		Away: func(err error) {
			if !env.Quiet {
				fmt.Fprintf(env.Err, "the server is unavailable (%v); waiting for it\n", err)
			}
		},
	}, func(e *pb.Event) error {
		switch env.Output {
		case "table":
			_, err := fmt.Fprintln(env.Out, strings.TrimRight(fmt.Sprintf("%-12s %s  %-18s %-40s %s  %s", oneLines(eventCells(e))...), " "))
			return err
		case "name":
			_, err := fmt.Fprintln(env.Out, e.GetCursor())
			return err
		}
		raw, err := cli.ToJSON(e)
		if err != nil {
			return err
		}
		return env.PrintRaw(raw)
	})
	if ctx.Err() != nil && cursor != "" && !env.Quiet {
		fmt.Fprintf(env.Err, "continue with: slipway events --follow --from %s\n", cursor)
	}
	if errors.Is(err, context.Canceled) {
		return &cli.ExitError{Code: cli.ExitInterrupted}
	}
	return err
}

func oneLines(cells []string) []any {
	out := make([]any, len(cells))
	for i, cell := range cells {
		out[i] = render.OneLine(cell)
	}
	return out
}

// eventCells are cursor, time, kind, of what, what, and by whom.
func eventCells(e *pb.Event) []string {
	of := e.GetRun()
	if e.GetStep() != "" {
		of += "/" + e.GetStep()
	}
	if e.GetNumber() > 0 {
		of += fmt.Sprintf("#%d", e.GetNumber())
	}
	if of == "" {
		of = cmp.Or(e.GetAgent(), cmp.Or(e.GetObject(), "-"))
	}
	what := e.GetState()
	if e.GetService() != "" {
		of = path.Join(e.GetEnvironment(), e.GetService(), e.GetSandbox())
		what = serviceSummary(e)
	}
	if e.GetReason() != "" {
		what += " (" + e.GetReason() + ")"
	}
	if e.GetName() != "" {
		what += " " + e.GetName()
	}
	if e.GetRound() > 1 {
		what += fmt.Sprintf(", round %d", e.GetRound())
	}
	if e.GetMessage() != "" {
		what += ": " + e.GetMessage()
	}
	return []string{e.GetCursor(), e.GetAt().AsTime().Local().Format(time.TimeOnly), e.GetKind(), of, cmp.Or(what, "-"), cmp.Or(e.GetActor(), "-")}
}

// serviceSummary returns the release, subject and state of a service's event, without what the other cells show.
func serviceSummary(e *pb.Event) string {
	parts := []string{e.GetRelease()}
	switch noun, _, _ := strings.Cut(e.GetKind(), "."); noun {
	case "release", "hold", "service":
	case "deployment", "rollback":
		parts = append(parts, "deployment "+e.GetObject())
	default:
		parts = append(parts, e.GetObject(), e.GetState())
	}
	return strings.TrimSpace(strings.Join(parts, " "))
}
