package provider

import (
	"context"
	"net/url"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

type servedLabel struct {
	ID          string            `tfsdk:"id"`
	ClusterID   string            `tfsdk:"cluster_id" json:"-"`
	Tenant      string            `tfsdk:"tenant"`
	URL         string            `tfsdk:"url"`
	Label       string            `tfsdk:"label"`
	Forge       string            `tfsdk:"forge"`
	Image       string            `tfsdk:"image"`
	RunnerImage string            `tfsdk:"runner_image"`
	Max         int32             `tfsdk:"max"`
	Queue       string            `tfsdk:"queue"`
	Tags        map[string]string `tfsdk:"tags"`
	CPUs        float64           `tfsdk:"cpus"`
	MemoryBytes int64             `tfsdk:"memory_bytes"`
	DiskBytes   int64             `tfsdk:"disk_bytes"`
	Pids        int64             `tfsdk:"pids"`
}

// defaultLabelRunners is the server's default for max.
const defaultLabelRunners = 20

func newServedLabel() resource.Resource {
	return &managed[servedLabel]{
		name: "served_label",
		description: "Starts the runner program of GitHub or Gitea for each job that the forge queues for a `runs-on` label. " +
			"Destroying it removes the webhook, and lets the running jobs finish.",
		attributes: map[string]schema.Attribute{
			"tenant":       immutable(requiredString("The tenant whose quota the runners use.")),
			"url":          immutable(requiredString("The URL of an organization or a repository, such as `https://github.com/acme`.")),
			"label":        immutable(requiredString("The label, in lower case.")),
			"forge":        immutable(optionalString("", "The forge's name. Empty selects it by the URL.")),
			"image":        optionalString("", "The image of the jobs that have no container. For GitHub, it must have the runner program. Empty is the forge's own."),
			"runner_image": optionalString("", "The image with Gitea's runner program. Empty is `"+ci.DefaultGiteaRunnerImage+"`."),
			"max":          optionalInt32(defaultLabelRunners, "The maximum number of concurrent jobs."),
			"queue":        optionalString("", "The queue of the agents that run the jobs."),
			"tags":         optionalMap("The tags that an agent must have."),
			"cpus":         optionalFloat(0, "The CPUs of each job. 0 sets no limit."),
			"memory_bytes": optionalInt64(0, "The memory of each job. 0 sets no limit."),
			"disk_bytes":   optionalInt64(0, "The disk space of each job. 0 sets no limit."),
			"pids":         optionalInt64(0, "The maximum number of processes of each job. 0 is the cluster's default."),
		},
		identity:  identity{required: []string{"tenant", "url", "label"}, optional: []string{"forge"}},
		exampleID: "tenant=shop,url=https://github.com/acme,label=slipway",
		read:      readServedLabel,
		write:     writeServedLabel,
		remove:    removeServedLabel,
		planning: planning[servedLabel]{
			planWrite:  planServedLabel,
			planRemove: planServedLabelRemoval,
			needs:      func(m servedLabel) []reference { return []reference{tenantRef(m.Tenant)} },
			canonical:  func(m servedLabel) string { return canonicalScope(m.URL) + " " + m.Label },
		},
	}
}

// canonicalScope returns the same text for each spelling of the URL of an organization or a repository.
func canonicalScope(address string) string {
	if canonical := ci.CanonicalRepo(address); canonical != "" {
		address = canonical
	}
	u, err := url.Parse(strings.ToLower(address))
	if err != nil {
		return address
	}
	path := strings.NewReplacer("/orgs/", "/", "/org/", "/").Replace(strings.TrimRight(u.Path, "/"))
	return u.Hostname() + strings.TrimSuffix(path, ".git")
}

func readServedLabel(ctx context.Context, c *cluster, key servedLabel) (servedLabel, error) {
	res, err := c.actions.ListServedLabels(ctx, &pb.ListServedLabelsRequest{Tenant: key.Tenant})
	if err != nil {
		return servedLabel{}, err
	}
	for _, l := range res.GetLabels() {
		sameForge := key.Forge == "" || key.Forge == l.GetForge()
		if !sameForge || l.GetLabel() != key.Label || canonicalScope(l.GetUrl()) != canonicalScope(key.URL) {
			continue
		}
		return servedLabel{
			Tenant: key.Tenant, URL: key.URL, Label: key.Label, Forge: key.Forge,
			Image: l.GetImage(), RunnerImage: l.GetRunnerImage(), Max: l.GetMax(), Queue: l.GetQueue(), Tags: l.GetTags(),
			CPUs: l.GetResources().GetCpu(), MemoryBytes: int64(l.GetResources().GetMemory()),
			DiskBytes: int64(l.GetResources().GetDisk()), Pids: int64(l.GetResources().GetPids()),
		}, nil
	}
	return servedLabel{}, errAbsent
}

func (m servedLabel) request() *pb.ServeLabelRequest {
	return &pb.ServeLabelRequest{
		Tenant: m.Tenant, Url: m.URL, Forge: m.Forge, Label: m.Label,
		Image: m.Image, RunnerImage: m.RunnerImage, Max: m.Max, Queue: m.Queue, Tags: m.Tags,
		Resources: &pb.Resources{Cpu: m.CPUs, Memory: float64(m.MemoryBytes), Disk: float64(m.DiskBytes), Pids: float64(m.Pids)},
	}
}

func (m servedLabel) removeRequest() *pb.UnserveLabelRequest {
	return &pb.UnserveLabelRequest{Tenant: m.Tenant, Url: m.URL, Forge: m.Forge, Label: m.Label}
}

func writeServedLabel(ctx context.Context, c *cluster, m *servedLabel, _ servedLabel) ([]string, error) {
	res, err := c.actions.ServeLabel(ctx, m.request())
	return res.GetWarnings(), err
}

func removeServedLabel(ctx context.Context, c *cluster, m servedLabel) ([]string, error) {
	res, err := c.actions.UnserveLabel(ctx, m.removeRequest())
	return res.GetWarnings(), err
}

func planServedLabel(_ context.Context, _ *cluster, m servedLabel, _ *servedLabel) (changes, error) {
	if m.Max < 1 {
		return nil, ci.FieldErrorf(ci.Invalid, "max", "max must be at least 1")
	}
	return changes{{Change: &pb.PlannedChange_ServeLabel{ServeLabel: m.request()}}}, nil
}

func planServedLabelRemoval(_ context.Context, _ *cluster, m servedLabel) (changes, error) {
	return changes{{Change: &pb.PlannedChange_UnserveLabel{UnserveLabel: m.removeRequest()}}}, nil
}
