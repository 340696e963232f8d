package actionscmd

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const forgeUsage = "`NAME` of the forge, if several have the same URL"

func serveCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("serve", "Run the jobs of GitHub's or Gitea's own Actions on the fleet", addLabelCommand(env), listLabelsCommand(env), removeLabelCommand(env))
}

func addLabelCommand(env *cli.Env) *cobra.Command {
	req := &pb.ServeLabelRequest{}
	var place placement
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "add URL --label NAME",
		Short: "Start a runner for each job that asks for a label",
		Long: `Start a runner for each job of an organization or a repository that has "runs-on: NAME".
The forge keeps the workflows, secrets and logs, and its own runner program executes the job.
Adding the label again replaces its settings.

This needs the role admin in the tenant. Unless you administer the cluster, pass your own
token for the forge, to prove that you may add runners there.`,
		Example: `  slipway actions serve add https://github.com/acme --label slipway
  slipway actions serve add https://git.example.com/acme/api --label large --max 5 --cpu 8 --memory 32GiB`,
		Args: cli.Exactly(1, "the URL of an organization or a repository"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch {
			case req.GetLabel() == "":
				return cli.Usagef("name the label of runs-on with --label")
			case cmd.Flags().Changed("max") && req.GetMax() < 1:
				return cli.Usagef("--max must be at least 1; `slipway actions serve rm` stops serving a label")
			}
			req.Tenant, req.Url, req.Queue = env.Tenant, args[0], place.queue
			req.Tags, req.Resources, err = place.parse()
			if err != nil {
				return err
			}
			req.ForgeToken, err = env.ReadTextFlag(cmd.Context(), "--token-file", tokenFile, "Your access token")
			if err != nil {
				return err
			}
			api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
			if err != nil {
				return err
			}
			res, err := api.ServeLabel(cmd.Context(), req)
			if err != nil {
				return err
			}
			printWarnings(env, res.GetWarnings())
			l := res.GetLabel()
			return env.Print(l, l.GetLabel(), func() error {
				_, err := fmt.Fprintf(env.Out, "tenant %s serves the jobs of %s with `runs-on: %s`\nimage:   %s\nrunners: at most %d\n"+
					"push such a job, then see it: slipway actions serve ls\n", l.GetTenant(), l.GetScope(), l.GetLabel(), l.GetJobImage(), l.GetMax())
				return err
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Label, "label", "", "`NAME` that the jobs have in runs-on")
	f.StringVar(&req.Forge, "forge", "", forgeUsage)
	f.StringVar(&req.Image, "image", "", "image of the jobs that have no container; for GitHub, it must have the runner program (default: the forge's own)")
	f.StringVar(&req.RunnerImage, "runner-image", "", "image with Gitea's runner program (default: "+ci.DefaultGiteaRunnerImage+")")
	f.Int32Var(&req.Max, "max", 0, "run at most `N` jobs concurrently (default: 20)")
	place.addFlags(cmd)
	f.StringVar(&tokenFile, "token-file", "", "`FILE` with your own forge token, to prove that you may add runners (- is standard input)")
	return cmd
}

func printWarnings(env *cli.Env, warnings []string) {
	for _, warning := range warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
}

func listLabelsCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the served labels, their jobs, and why jobs wait",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
			if err != nil {
				return err
			}
			res, err := api.ListServedLabels(cmd.Context(), &pb.ListServedLabelsRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetLabels(), (*pb.ServedLabel).GetLabel, func() error { return printLabels(env, res.GetLabels()) })
		},
	}
}

func printLabels(env *cli.Env, labels []*pb.ServedLabel) error {
	if len(labels) == 0 {
		_, err := fmt.Fprintln(env.Err, "no labels; add one with `slipway actions serve add URL --label NAME`")
		return err
	}
	var rows [][]string
	var notes []string
	for _, l := range labels {
		jobs := l.GetJobs()
		waiting := strconv.Itoa(int(jobs.GetWaiting()))
		if !jobs.GetComplete() {
			waiting += " so far"
		}
		rows = append(rows, []string{l.GetLabel(), l.GetUrl(), l.GetTenant(), waiting, fmt.Sprint(jobs.GetRunning()), fmt.Sprint(l.GetMax()), l.GetJobImage()})
		name := l.GetLabel() + " of " + l.GetScope()
		if jobs.GetProblem() != "" {
			notes = append(notes, name+": "+jobs.GetProblem())
		}
		for _, w := range jobs.GetWaits() {
			note := fmt.Sprintf("%s: %d waiting: %s\n  oldest: %s %s", name, w.GetJobs(), w.GetReason(), w.GetOldest().GetName(), w.GetOldest().GetUrl())
			if w.GetRun() != "" {
				note += "\n  runner: slipway runs show " + w.GetRun()
			}
			notes = append(notes, note)
		}
	}
	err := render.Table(env.Out, []string{"LABEL", "URL", "TENANT", "WAITING", "RUNNING", "MAX", "IMAGE"}, rows)
	for _, note := range notes {
		fmt.Fprintf(env.Out, "\n%s\n", note)
	}
	return err
}

func removeLabelCommand(env *cli.Env) *cobra.Command {
	req := &pb.UnserveLabelRequest{}
	cmd := &cobra.Command{
		Use:     "rm URL --label NAME",
		Aliases: []string{"remove"},
		Short:   "Stop serving a label, and let its running jobs finish",
		Example: `  slipway actions serve rm https://github.com/acme --label slipway`,
		Args:    cli.Exactly(1, "the URL of an organization or a repository"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetLabel() == "" {
				return cli.Usagef("name the label with --label; `slipway actions serve ls` lists the labels")
			}
			req.Tenant, req.Url = env.Tenant, args[0]
			api, err := cli.Service(env, slipwayv1connect.NewActionsServiceClient)
			if err != nil {
				return err
			}
			res, err := api.UnserveLabel(cmd.Context(), req)
			if err != nil {
				return err
			}
			printWarnings(env, res.GetWarnings())
			l := res.GetLabel()
			return env.Print(l, l.GetLabel(), func() error {
				_, err := fmt.Fprintf(env.Out, "the fleet no longer serves the label %s of %s; its running jobs finish\n", l.GetLabel(), l.GetScope())
				return err
			})
		},
	}
	cmd.Flags().StringVar(&req.Label, "label", "", "`NAME` of the label")
	cmd.Flags().StringVar(&req.Forge, "forge", "", forgeUsage)
	return cmd
}
