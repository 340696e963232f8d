package provider

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/resource"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultQueue = "default"
	// drainTimeout is how long a destroy waits for a group's hosts to stop.
	drainTimeout      = 30 * time.Minute
	drainPollInterval = time.Second
)

type scalingGroup struct {
	ID                 string            `tfsdk:"id"`
	ClusterID          string            `tfsdk:"cluster_id" json:"-"`
	Pool               string            `tfsdk:"pool"`
	Name               string            `tfsdk:"name"`
	Command            string            `tfsdk:"command"`
	ASG                string            `tfsdk:"asg"`
	AWSRole            string            `tfsdk:"aws_role"`
	AWSRegion          string            `tfsdk:"aws_region"`
	Min                int32             `tfsdk:"min"`
	Max                int32             `tfsdk:"max"`
	Spare              int32             `tfsdk:"spare"`
	IdleSeconds        float64           `tfsdk:"idle_seconds"`
	JoinTimeoutSeconds float64           `tfsdk:"join_timeout_seconds"`
	SingleUse          bool              `tfsdk:"single_use"`
	Slots              int32             `tfsdk:"slots"`
	CPUs               float64           `tfsdk:"cpus"`
	MemoryBytes        int64             `tfsdk:"memory_bytes"`
	Queues             []string          `tfsdk:"queues"`
	Tags               map[string]string `tfsdk:"tags"`
}

func newScalingGroup() resource.Resource {
	return &managed[scalingGroup]{
		name: "scaling_group",
		description: "A group of equal hosts that follows its pool's queue. It needs either `command` or `asg`. " +
			"Destroying it drains its hosts, and waits up to 30 minutes for them to stop.",
		attributes: map[string]schema.Attribute{
			"pool":                 immutable(requiredString("The pool of the hosts.")),
			"name":                 immutable(optionalString("default", "The group's name within the pool.")),
			"command":              optionalString("", "The driver: a program in `scalers/` of every coordinator's data directory."),
			"asg":                  optionalString("", "The name of an AWS Auto Scaling group."),
			"aws_role":             optionalString("", "The ARN of the role that manages `asg`. Empty uses the coordinators' credentials."),
			"aws_region":           optionalString("", "The region of `asg`. Empty is the bucket's."),
			"min":                  optionalInt32(0, "The minimum number of hosts."),
			"max":                  schema.Int32Attribute{Required: true, MarkdownDescription: "The maximum number of hosts."},
			"spare":                optionalInt32(0, "The number of idle hosts to keep."),
			"idle_seconds":         optionalFloat(300, "The time until an idle host stops."),
			"join_timeout_seconds": optionalFloat(600, "The time until a host that has not joined is replaced."),
			"single_use":           optionalBool(false, "Give each step a new host."),
			"slots":                optionalInt32(0, "The concurrent steps of each host. 0 is the agent's own number, or 1 with `single_use`."),
			"cpus":                 optionalFloat(0, "The CPUs that each host offers. 0 is all."),
			"memory_bytes":         optionalInt64(0, "The memory that each host offers. 0 is all."),
			"queues":               optionalSet([]string{defaultQueue}, "The queues from which the hosts take steps."),
			"tags":                 optionalMap("The tags of the hosts."),
		},
		identity:  identity{required: []string{"pool", "name"}},
		exampleID: "pool=builders,name=default",
		fields:    map[string]string{"group": "name", "memory": "memory_bytes"},
		read:      readScalingGroup,
		write:     writeScalingGroup,
		remove:    removeScalingGroup,
		planning: planning[scalingGroup]{
			planWrite:  planScalingGroup,
			planRemove: planScalingGroupRemoval,
			needs:      scalingGroup.poolRefs,
			holds:      scalingGroup.poolRefs,
		},
	}
}

func findScalingGroup(ctx context.Context, c *cluster, key scalingGroup) (*pb.ScaleGroup, error) {
	res, err := c.fleet.GetPoolScaling(ctx, &pb.GetPoolScalingRequest{Pool: key.Pool})
	if err != nil {
		return nil, err
	}
	for _, g := range res.GetGroups() {
		if g.GetName() == key.Name {
			return g, nil
		}
	}
	return nil, errAbsent
}

func readScalingGroup(ctx context.Context, c *cluster, key scalingGroup) (scalingGroup, error) {
	g, err := findScalingGroup(ctx, c, key)
	if err != nil {
		return scalingGroup{}, err
	}
	if g.GetRemoving() { // writing the group again ends its removal
		return scalingGroup{}, errAbsent
	}
	s := g.GetSettings()
	m := scalingGroup{
		Pool:               key.Pool,
		Name:               key.Name,
		Command:            s.GetCommand(),
		ASG:                s.GetAsg(),
		AWSRole:            s.GetAwsRole(),
		AWSRegion:          s.GetAwsRegion(),
		Min:                s.GetMin(),
		Max:                s.GetMax(),
		Spare:              s.GetSpare(),
		IdleSeconds:        s.GetIdleSeconds(),
		JoinTimeoutSeconds: s.GetJoinTimeoutSeconds(),
		SingleUse:          s.GetSingleUse(),
		Slots:              s.GetSlots(),
		CPUs:               s.GetCpus(),
		MemoryBytes:        int64(s.GetMemory()),
		Queues:             s.GetQueues(),
		Tags:               s.GetTags(),
	}
	if m.SingleUse {
		m.Slots = 0
	}
	return m, nil
}

func (m *scalingGroup) request() *pb.ScalePoolRequest {
	settings := &pb.ScaleSettings{
		Command:            &m.Command,
		Asg:                &m.ASG,
		AwsRole:            &m.AWSRole,
		AwsRegion:          &m.AWSRegion,
		Min:                &m.Min,
		Max:                &m.Max,
		Spare:              &m.Spare,
		IdleSeconds:        &m.IdleSeconds,
		JoinTimeoutSeconds: &m.JoinTimeoutSeconds,
		SingleUse:          &m.SingleUse,
		Slots:              &m.Slots,
		Cpus:               &m.CPUs,
		Memory:             new(float64(m.MemoryBytes)),
		Queues:             m.Queues,
		Tags:               m.Tags,
	}
	if m.SingleUse && m.Slots == 0 {
		settings.Slots = nil
	}
	if len(m.Queues) == 0 { // an empty list would keep the current queues
		settings.Queues = []string{defaultQueue}
	}
	return &pb.ScalePoolRequest{Pool: m.Pool, Group: m.Name, Settings: settings, ClearTags: true}
}

func writeScalingGroup(ctx context.Context, c *cluster, m *scalingGroup, _ scalingGroup) ([]string, error) {
	_, err := c.fleet.ScalePool(ctx, m.request())
	return nil, err
}

// removeScalingGroup waits until the group is gone, because its pool cannot be removed before that.
func removeScalingGroup(ctx context.Context, c *cluster, m scalingGroup) ([]string, error) {
	_, err := c.fleet.UnscalePool(ctx, &pb.UnscalePoolRequest{Pool: m.Pool, Group: m.Name})
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(drainTimeout)
	for {
		g, err := findScalingGroup(ctx, c, m)
		if err != nil {
			return nil, err
		}
		if time.Now().After(deadline) || !pause(ctx, drainPollInterval) {
			return nil, fmt.Errorf("it still has %d hosts; `slipway pool show %s` says why", len(g.GetHosts()), m.Pool)
		}
	}
}

func planScalingGroup(_ context.Context, _ *cluster, m scalingGroup, _ *scalingGroup) (changes, error) {
	return changes{{Change: &pb.PlannedChange_ScalePool{ScalePool: m.request()}}}, nil
}

func planScalingGroupRemoval(_ context.Context, _ *cluster, m scalingGroup) (changes, error) {
	return changes{{Change: &pb.PlannedChange_UnscalePool{UnscalePool: &pb.UnscalePoolRequest{Pool: m.Pool, Group: m.Name}}}}, nil
}

func (m scalingGroup) poolRefs() []reference { return []reference{poolRef(m.Pool)} }
