package provider

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/planmodifier"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/setplanmodifier"
	"github.com/hashicorp/terraform-plugin-framework/types"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type actionsRunner struct {
	ID          string            `tfsdk:"id"`
	ClusterID   string            `tfsdk:"cluster_id" json:"-"`
	Labels      []string          `tfsdk:"labels"`
	Image       string            `tfsdk:"image"`
	User        string            `tfsdk:"user"`
	Queue       string            `tfsdk:"queue"`
	Tags        map[string]string `tfsdk:"tags"`
	CPUs        float64           `tfsdk:"cpus"`
	MemoryBytes int64             `tfsdk:"memory_bytes"`
	DiskBytes   int64             `tfsdk:"disk_bytes"`
	Pids        int64             `tfsdk:"pids"`
	Before      []string          `tfsdk:"before"`
}

func newActionsRunner() resource.Resource {
	return &managed[actionsRunner]{
		name: "actions_runner",
		description: "Maps the `runs-on` labels of GitHub Actions jobs to an image and to agents. " +
			"A job gets the first runner that has all its labels, so order overlapping runners with `before`.",
		attributes: map[string]schema.Attribute{
			"labels": schema.SetAttribute{
				ElementType:         types.StringType,
				Required:            true,
				PlanModifiers:       []planmodifier.Set{setplanmodifier.RequiresReplace()},
				MarkdownDescription: "The labels, in which `*` matches any text." + replaces,
			},
			"image":        requiredString("The image of the jobs that have no container."),
			"user":         optionalString("", "The user of those jobs, as a name or number. Empty is the image's."),
			"queue":        optionalString("", "The queue of the agents that run the jobs."),
			"tags":         optionalMap("The tags that an agent must have."),
			"cpus":         optionalFloat(0, "The CPUs of each job. 0 sets no limit."),
			"memory_bytes": optionalInt64(0, "The memory of each job. 0 sets no limit."),
			"disk_bytes":   optionalInt64(0, "The disk space of each job. 0 sets no limit."),
			"pids":         optionalInt64(0, "The maximum number of processes of each job. 0 sets no limit."),
			"before":       optionalSet(nil, "The `id` of each runner that must come after this one. An import leaves it empty."),
		},
		identity:  identity{required: []string{"labels"}},
		exampleID: "gpu,linux,self-hosted",
		read:      readActionsRunner,
		write:     writeActionsRunner,
		remove:    removeActionsRunner,
		planning: planning[actionsRunner]{
			planWrite:  planActionsRunner,
			planRemove: planActionsRunnerRemoval,
			canonical:  func(m actionsRunner) string { return strings.Join(normalizeLabels(m.Labels), ",") },
		},
	}
}

func normalizeLabels(labels []string) []string {
	lower := strings.Split(strings.ToLower(strings.Join(labels, ",")), ",")
	return slices.Sorted(slices.Values(lower))
}

// indexOfRunner returns the position of the runner with these labels, in any order and case, or -1.
func indexOfRunner(runners []*pb.ActionsRunner, labels []string) int {
	return slices.IndexFunc(runners, func(r *pb.ActionsRunner) bool {
		return slices.Equal(normalizeLabels(r.GetLabels()), normalizeLabels(labels))
	})
}

func readActionsRunner(ctx context.Context, c *cluster, key actionsRunner) (actionsRunner, error) {
	res, err := c.actions.GetActionsSettings(ctx, &pb.GetActionsSettingsRequest{})
	if err != nil {
		return actionsRunner{}, err
	}
	runners := res.GetSettings().GetRunners()
	at := indexOfRunner(runners, key.Labels)
	if at < 0 {
		return actionsRunner{}, errAbsent
	}
	isEarlier := func(id string) bool { return indexOfRunner(runners[:at], strings.Split(id, ",")) >= 0 }
	r := runners[at]
	return actionsRunner{
		Labels:      key.Labels,
		Image:       r.GetImage(),
		User:        r.GetUser(),
		Queue:       r.GetQueue(),
		Tags:        r.GetTags(),
		CPUs:        r.GetResources().GetCpu(),
		MemoryBytes: int64(r.GetResources().GetMemory()),
		DiskBytes:   int64(r.GetResources().GetDisk()),
		Pids:        int64(r.GetResources().GetPids()),
		Before:      slices.DeleteFunc(slices.Clone(key.Before), isEarlier),
	}, nil
}

func writeActionsRunner(ctx context.Context, c *cluster, m *actionsRunner, _ actionsRunner) ([]string, error) {
	return nil, editRunners(ctx, c, m.addTo)
}

// runnersEdit returns a changed list of runners.
type runnersEdit func([]*pb.ActionsRunner) []*pb.ActionsRunner

func (m *actionsRunner) addTo(runners []*pb.ActionsRunner) []*pb.ActionsRunner {
	runner := &pb.ActionsRunner{
		Labels:    m.Labels,
		Image:     m.Image,
		User:      m.User,
		Queue:     m.Queue,
		Tags:      m.Tags,
		Resources: &pb.Resources{Cpu: m.CPUs, Memory: float64(m.MemoryBytes), Disk: float64(m.DiskBytes), Pids: float64(m.Pids)},
	}
	return placeRunner(runners, runner, m.Before)
}

// placeRunner replaces or appends a runner, and moves it ahead of the runners whose IDs are in before.
func placeRunner(runners []*pb.ActionsRunner, runner *pb.ActionsRunner, before []string) []*pb.ActionsRunner {
	runners, at := withoutRunner(runners, runner.GetLabels())
	for _, id := range before {
		other := indexOfRunner(runners, strings.Split(id, ","))
		if other >= 0 {
			at = min(at, other)
		}
	}
	return slices.Insert(runners, at, runner)
}

// withoutRunner removes the runner with these labels. It returns that runner's position, or else the end of the list.
func withoutRunner(runners []*pb.ActionsRunner, labels []string) (rest []*pb.ActionsRunner, at int) {
	at = indexOfRunner(runners, labels)
	if at < 0 {
		return runners, len(runners)
	}
	return slices.Delete(runners, at, at+1), at
}

func (m *actionsRunner) removeFrom(runners []*pb.ActionsRunner) []*pb.ActionsRunner {
	rest, _ := withoutRunner(runners, m.Labels)
	return rest
}

func removeActionsRunner(ctx context.Context, c *cluster, m actionsRunner) ([]string, error) {
	return nil, editRunners(ctx, c, m.removeFrom)
}

func runnersRequest(ctx context.Context, c *cluster, edit runnersEdit) (*pb.SetActionsSettingsRequest, error) {
	res, err := c.actions.GetActionsSettings(ctx, &pb.GetActionsSettingsRequest{})
	if err != nil {
		return nil, err
	}
	return &pb.SetActionsSettingsRequest{Runners: &pb.ActionsRunners{Runners: edit(res.GetSettings().GetRunners())}}, nil
}

func editRunners(ctx context.Context, c *cluster, edit runnersEdit) error {
	c.runners.Lock()
	defer c.runners.Unlock()
	req, err := runnersRequest(ctx, c, edit)
	if err != nil {
		return err
	}
	_, err = c.actions.SetActionsSettings(ctx, req)
	return err
}

func planRunners(ctx context.Context, c *cluster, edit runnersEdit) (changes, error) {
	req, err := runnersRequest(ctx, c, edit)
	return changes{{Change: &pb.PlannedChange_SetActionsSettings{SetActionsSettings: req}}}, err
}

func planActionsRunner(ctx context.Context, c *cluster, m actionsRunner, _ *actionsRunner) (changes, error) {
	return planRunners(ctx, c, m.addTo)
}

func planActionsRunnerRemoval(ctx context.Context, c *cluster, m actionsRunner) (changes, error) {
	return planRunners(ctx, c, m.removeFrom)
}
