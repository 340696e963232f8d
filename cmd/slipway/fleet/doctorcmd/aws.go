package doctorcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// runAWS has the leader try its permissions, because this host has other credentials or none.
func runAWS(ctx context.Context, env *cli.Env) error {
	checks, err := cli.Service(env, slipwayv1connect.NewAWSCheckServiceClient)
	if err != nil {
		return err
	}
	started, err := checks.StartAWSCheck(ctx, &pb.StartAWSCheckRequest{})
	if err != nil {
		return err
	}
	res, err := awaitAWS(ctx, env, checks, started.GetId())
	if err != nil {
		return err
	}
	err = env.Print(res, "", func() error { return printAWS(env, res.GetFindings()) })
	if err == nil && slices.ContainsFunc(res.GetFindings(), func(f *pb.AWSFinding) bool { return f.GetState() == "fail" }) {
		return &cli.ExitError{Code: 1}
	}
	return err
}

func awaitAWS(ctx context.Context, env *cli.Env, checks slipwayv1connect.AWSCheckServiceClient, id string) (*pb.GetAWSCheckResponse, error) {
	const interval, pollsBeforeNote = 500 * time.Millisecond, 20
	for polls := 0; ; polls++ {
		res, err := checks.GetAWSCheck(ctx, &pb.GetAWSCheckRequest{Id: id})
		if err != nil || res.GetDone() {
			return res, err
		}
		if polls == pollsBeforeNote {
			fmt.Fprintln(env.Err, "waiting for AWS; creating and deleting stacks takes a few minutes")
		}
		if !retry.Pause(ctx, interval) {
			return nil, context.Cause(ctx)
		}
	}
}

// printAWS prints a row for each check, and then each action that is not ok.
func printAWS(env *cli.Env, findings []*pb.AWSFinding) error {
	var rows [][]string
	for rest := findings; len(rest) > 0; {
		first := rest[0]
		end := slices.IndexFunc(rest, func(f *pb.AWSFinding) bool {
			return f.GetScope() != first.GetScope() || f.GetCheck() != first.GetCheck()
		})
		if end < 0 {
			end = len(rest)
		}
		counts := map[string]int{}
		for _, f := range rest[:end] {
			counts[f.GetState()]++
		}
		row := []string{first.GetScope(), first.GetCheck()}
		for _, state := range []string{"ok", "fail", "warn", "untried"} {
			row = append(row, strconv.Itoa(counts[state]))
		}
		rows = append(rows, row)
		rest = rest[end:]
	}
	err := render.Table(env.Out, []string{"SCOPE", "CHECK", "OK", "FAIL", "WARN", "UNTRIED"}, rows)
	if err != nil {
		return err
	}
	// Failures come last, where the terminal shows them.
	for _, state := range []string{"untried", "warn", "fail"} {
		for _, f := range findings {
			if f.GetState() == state && f.GetDo() != "" {
				fmt.Fprintf(env.Out, "\n%s: %s (%s, %s)\n  %s\n  Do: %s\n", env.Style(env.Out).State(state), render.OneLine(f.GetAction()),
					f.GetScope(), f.GetCheck(), render.OneLine(f.GetFound()), render.OneLine(f.GetDo()))
			}
		}
	}
	return nil
}
