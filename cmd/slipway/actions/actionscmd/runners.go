package actionscmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

func setRunnerCommand(env *cli.Env) *cobra.Command {
	runner := &pb.ActionsRunner{}
	var place placement
	var first bool
	cmd := &cobra.Command{
		Use:   "set LABELS",
		Short: "Add a runner, or replace the one with the same labels",
		Long: `Add a runner, or replace the one with the same labels. LABELS is a comma-separated list in
which * matches any text. A job gets the first runner that has all the labels of its runs-on. Runs
that exist keep the runners that they started with. This needs a cluster administrator.`,
		Example: `  slipway actions runner set 'ubuntu-*' --image registry.example.com/ci/ubuntu:24.04
  slipway actions runner set self-hosted,linux,gpu --image registry.example.com/ci/cuda:12 --tag gpu=a100 --cpu 8 --memory 32GiB`,
		Args: cli.Exactly(1, "the labels of the runner"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if runner.Labels = labelsOf(args[0]); runner.GetImage() == "" {
				return cli.Usagef("name the runner's image with --image")
			}
			runner.Queue = place.queue
			if runner.Tags, runner.Resources, err = place.parse(); err != nil {
				return err
			}
			settings, err := load(cmd.Context(), env)
			if err != nil {
				return err
			}
			list, at := without(settings.GetRunners(), runner.GetLabels())
			if first {
				at = 0
			}
			return save(cmd.Context(), env, &pb.SetActionsSettingsRequest{Runners: &pb.ActionsRunners{Runners: slices.Insert(list, at, runner)}})
		},
	}
	f := cmd.Flags()
	f.StringVar(&runner.Image, "image", "", "image of the jobs that have no container")
	f.StringVar(&runner.User, "user", "", "run the jobs as `USER` or USER:GROUP, each a name or a number (default: the image's user)")
	place.addFlags(cmd)
	f.BoolVar(&first, "first", false, "put the runner before all others")
	return cmd
}

func removeRunnerCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "rm LABELS",
		Aliases: []string{"remove"},
		Short:   "Remove a runner",
		Example: `  slipway actions runner rm self-hosted,linux,gpu`,
		Args:    cli.Exactly(1, "the labels of the runner"),
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := load(cmd.Context(), env)
			if err != nil {
				return err
			}
			list, _ := without(settings.GetRunners(), labelsOf(args[0]))
			if len(list) == len(settings.GetRunners()) {
				return ci.Errorf(ci.NotFound, "no runner has exactly the labels %s; `slipway actions show` lists the runners", args[0])
			}
			return save(cmd.Context(), env, &pb.SetActionsSettingsRequest{Runners: &pb.ActionsRunners{Runners: list}})
		},
	}
}

func labelsOf(list string) []string {
	return strings.Fields(strings.ReplaceAll(strings.ToLower(list), ",", " "))
}

// without returns the runners but the one with these labels, and where that was or belongs.
func without(runners []*pb.ActionsRunner, labels []string) (rest []*pb.ActionsRunner, at int) {
	for i, r := range runners {
		if slices.Equal(slices.Sorted(slices.Values(r.GetLabels())), slices.Sorted(slices.Values(labels))) {
			return slices.Concat(runners[:i], runners[i+1:]), i
		}
	}
	return runners, len(runners)
}

func printRunners(env *cli.Env, s *pb.ActionsSettings) error {
	var rows [][]string
	for _, r := range s.GetRunners() {
		var tags, resources []string
		for _, key := range slices.Sorted(maps.Keys(r.GetTags())) {
			tags = append(tags, key+"="+r.GetTags()[key])
		}
		res := r.GetResources()
		for _, part := range []struct {
			amount float64
			text   string
		}{
			{res.GetCpu(), fmt.Sprintf("%g CPUs", res.GetCpu())},
			{res.GetMemory(), render.Size(res.GetMemory()) + " memory"},
			{res.GetDisk(), render.Size(res.GetDisk()) + " disk"},
			{res.GetPids(), fmt.Sprintf("%.0f processes", res.GetPids())},
		} {
			if part.amount > 0 {
				resources = append(resources, part.text)
			}
		}
		rows = append(rows, []string{
			strings.Join(r.GetLabels(), ","), r.GetImage(), cmp.Or(r.GetQueue(), "-"),
			cmp.Or(strings.Join(tags, ","), "-"), cmp.Or(strings.Join(resources, ", "), "-"), cmp.Or(r.GetUser(), "-"),
		})
	}
	rows = append(rows, []string{"ubuntu-* (built in)", s.GetDefaultImage(), "-", "-", "-", "-"})
	return render.Table(env.Out, []string{"LABELS", "IMAGE", "QUEUE", "TAGS", "RESOURCES", "USER"}, rows)
}
