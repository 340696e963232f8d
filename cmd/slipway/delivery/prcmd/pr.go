// Package prcmd implements `slipway pr`.
package prcmd

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/verdictview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway pr`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("pr", "Show the merge conditions of pull requests and the merge queue",
		listCommand(env, false), listCommand(env, true), showCommand(env), dequeueCommand(env), priorityCommand(env), pauseCommand(env), resumeCommand(env))
}

func service(env *cli.Env) (slipwayv1connect.MergeServiceClient, error) {
	return cli.Service(env, slipwayv1connect.NewMergeServiceClient)
}

var reference = regexp.MustCompile(`^(?:(.*)(?:#|/pulls?/))?(\d{1,9})/?$`)

// parse reads NUMBER, OWNER/NAME#NUMBER or the URL of a pull request.
func parse(arg string) (repo string, number int32, _ error) {
	match := reference.FindStringSubmatch(arg)
	if match == nil {
		return "", 0, cli.Usagef("%q is not a pull request; write its number, OWNER/NAME#NUMBER or its URL", arg)
	}
	n, err := strconv.ParseInt(match[2], 10, 32)
	return match[1], int32(n), err
}

func name(p *pb.PullRequest) string { return fmt.Sprintf("%s#%d", p.GetRepo(), p.GetNumber()) }

func listCommand(env *cli.Env, queue bool) *cobra.Command {
	req := &pb.ListPullRequestsRequest{QueueOnly: queue}
	cmd := &cobra.Command{Use: "queue [REPO]", Short: "List the merge queue in order", Args: cli.AtMost(1)}
	empty := "the merge queue is empty"
	if !queue {
		cmd.Use, cmd.Aliases, cmd.Short = "ls [REPO]", []string{"list"}, "List the pull requests to which a review policy applies"
		cmd.Flags().BoolVar(&req.IncludeEnded, "all", false, "include those merged or closed in the last 7 days")
		empty = "no open pull request is under a review policy"
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		merges, err := service(env)
		if err != nil {
			return err
		}
		req.Tenant, req.Repo = env.Tenant, strings.Join(args, "")
		res, err := merges.ListPullRequests(cmd.Context(), req)
		if err != nil {
			return err
		}
		return cli.PrintList(env, res, res.GetPullRequests(), name, func() error {
			for _, pause := range res.GetPauses() {
				fmt.Fprintln(env.Out, pauseText(pause))
			}
			var rows [][]string
			for _, p := range res.GetPullRequests() {
				rows = append(rows, []string{
					name(p), render.OneLine(p.GetBase()), state(p), render.OneLine(p.GetTitle()), render.OneLine(p.GetAuthor()), render.OneLine(detail(p)),
				})
			}
			if rows == nil {
				return env.Line("%s", empty)()
			}
			return render.Table(env.Out, []string{"PULL REQUEST", "BASE", "STATE", "TITLE", "AUTHOR", "DETAIL"}, rows)
		})
	}
	return cmd
}

func state(p *pb.PullRequest) string {
	if priority := p.GetPriority(); p.GetPosition() > 0 && priority != "" && priority != "normal" {
		return fmt.Sprintf("%s (position %d, %s)", p.GetState(), p.GetPosition(), priority)
	}
	if p.GetPosition() > 0 {
		return fmt.Sprintf("%s (position %d)", p.GetState(), p.GetPosition())
	}
	return p.GetState()
}

// speculation describes a test on top of other pull requests.
func speculation(p *pb.PullRequest) string {
	ahead := p.GetTestedBehind()
	switch {
	case len(ahead) == 0 || p.GetState() != "testing":
		return ""
	case p.GetTestFailure() != "":
		return fmt.Sprintf("failed behind #%d, and waits for those ahead: %s", ahead[len(ahead)-1], p.GetTestFailure())
	}
	return fmt.Sprintf("tested behind #%d", ahead[len(ahead)-1])
}

func detail(p *pb.PullRequest) string {
	if p.GetState() != "waiting" {
		return cmp.Or(p.GetMessage(), speculation(p))
	}
	for _, c := range p.GetVerdict().GetConditions() {
		if !c.GetMet() {
			return c.GetWhy()
		}
	}
	if p.GetRequestedBy() != "" && p.GetMessage() != "" {
		return p.GetMessage()
	}
	return "ready; comment /merge"
}

func showCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show [REPO#]NUMBER",
		Short:   "Show each merge condition of a pull request, and who can clear it",
		Example: "  slipway pr show acme/api#12",
		Args:    cli.Exactly(1, "a pull request"),
		RunE: func(cmd *cobra.Command, args []string) error {
			repo, number, err := parse(args[0])
			if err != nil {
				return err
			}
			merges, err := service(env)
			if err != nil {
				return err
			}
			res, err := merges.GetPullRequest(cmd.Context(), &pb.GetPullRequestRequest{Tenant: env.Tenant, Repo: repo, Number: number})
			if err != nil {
				return err
			}
			p := res.GetPullRequest()
			return env.Print(p, name(p), func() error { return show(env, p) })
		},
	}
}

func show(env *cli.Env, p *pb.PullRequest) error {
	field := func(label, value string) {
		if value != "" {
			fmt.Fprintf(env.Out, "%-11s%s\n", label+":", render.OneLine(value))
		}
	}
	fmt.Fprintln(env.Out, name(p), render.OneLine(p.GetTitle()))
	field("Head", fmt.Sprintf("%.12s by %s, into %s", p.GetHead(), p.GetAuthor(), p.GetBase()))
	field("State", state(p))
	field("Detail", detail(p))
	if p.GetPause() != nil {
		field("Paused", pauseText(p.GetPause()))
	}
	field("Requested", p.GetRequestedBy())
	for _, run := range p.GetTestRuns() {
		field("Test", fmt.Sprintf("%s against %.12s: run %s %s", run.GetWorkflow(), p.GetTestBase(), run.GetRun(), cmp.Or(run.GetState(), "(archived)")))
	}
	field("Merged as", p.GetMergeCommit())
	for _, n := range p.GetNotifications() {
		field("Notified", fmt.Sprintf("%s to %s: %s %s", n.GetEvent(), n.GetTarget(), n.GetState(), n.GetError()))
		if n.GetState() == "failed" {
			field("Retry", "slipway notification retry "+n.GetId())
		}
	}
	fmt.Fprintln(env.Out, "Conditions:")
	return verdictview.Print(env.Out, env.Style(env.Out), p.GetVerdict())
}

func dequeueCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "dequeue [REPO#]NUMBER",
		Short: "Withdraw a pull request from the merge queue",
		Args:  cli.Exactly(1, "a pull request"),
		RunE: func(cmd *cobra.Command, args []string) error {
			repo, number, err := parse(args[0])
			if err != nil {
				return err
			}
			merges, err := service(env)
			if err != nil {
				return err
			}
			res, err := merges.DequeuePullRequest(cmd.Context(), &pb.DequeuePullRequestRequest{Tenant: env.Tenant, Repo: repo, Number: number})
			if err != nil {
				return err
			}
			p := res.GetPullRequest()
			if p.GetState() == "merging" {
				fmt.Fprintln(env.Err, "warning: the forge may already be merging it")
			}
			return env.Print(p, name(p), env.Line("withdrew %s; the comment /merge queues it again", name(p)))
		},
	}
}
