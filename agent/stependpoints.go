package agent

import (
	"context"
	"errors"
	"maps"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/gateway"
	"github.com/slipway-ci/slipway/agent/runs/gateway/stepapi"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/supervisor"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

// stepEndpoints implements supervisor.Doors using the step gateway.
type stepEndpoints struct {
	link     *gateway.Links
	region   string
	cluster  string
	agent    ci.AgentID
	engine   *docker.Runtime // nil without an engine
	firewall *firewall       // nil without an engine
	private  *privateEngines // nil without an engine
	images   imagenames.Dir
}

// newLink creates the agent's connections to its gateways, and starts the gateway if it runs as a separate
// process.
func newLink(cfg Config, build string, hint func(gateway.Hint)) (*gateway.Links, error) {
	link := gateway.NewLinks(gateway.LinkConfig{
		Config:  gateway.Config{Dir: cfg.Dir, RuntimeDir: cfg.RuntimeDir, Build: build, Log: cfg.Log},
		Command: cfg.Gate, OnHint: hint,
	})
	return link, link.Launch()
}

// gatewaySetup returns the gateway's upstreams and listen addresses. Process steps connect over loopback, and
// container steps through hostInNetwork, if it is set.
func gatewaySetup(cfg Config, hostInNetwork string) gateway.Setup {
	hosts := map[string]string{}
	if cfg.hasExecutor(ci.ExecutorProcess) {
		hosts[ci.ExecutorProcess] = "127.0.0.1"
	}
	if hostInNetwork != "" {
		hosts[ci.ExecutorDocker] = hostInNetwork
	}
	return gateway.Setup{Bucket: cfg.Bucket, Engine: cfg.DockerHost, Hosts: hosts}
}

func (d stepEndpoints) Open(ctx context.Context, a *wire.Assignment, e supervisor.Entrance) (supervisor.Opened, error) {
	want := gateway.Attempt{
		Executor: e.Executor,
		API: stepapi.Grant{
			Step: stepapi.Step{
				Tenant: a.Tenant, Run: a.Run, Workflow: a.Workflow, Step: a.Step.ID, Attempt: a.Attempt,
				Number: a.Number, Fence: a.Fence, LogPath: a.LogPath, ReportDir: e.ReportDir,
			},
			Token: e.Token, ReportDir: e.ReportDir,
		},
	}
	if e.S3.AccessKey != "" {
		want.S3 = &gateway.S3{AccessKey: e.S3.AccessKey, SecretKey: e.S3.SecretKey, Bucket: e.Path.Bucket(), Prefix: e.Path.Prefix()}
	}
	if e.Docker || e.Private {
		var parent string
		if d.engine != nil {
			// For a process step, this cgroup sets no limits and only identifies the containers' owner.
			parent = d.engine.CgroupParent(a.Attempt)
		}
		want.Docker = &gateway.Docker{Cgroup: parent, Lease: e.Lease, Debug: a.Step.Debug != nil, Labels: map[string]string{
			docker.LabelCluster: d.cluster, docker.LabelAgent: string(d.agent), docker.LabelTenant: string(a.Tenant),
			docker.LabelRun: string(a.Run), docker.LabelStep: a.Step.ID, docker.LabelAttempt: string(a.Attempt), docker.LabelChild: "1",
		}}
		want.Docker.Try = a.Try && a.Step.Build == nil // a builder uses only Slipway's own names
		want.Docker.Names = &dockerproxy.Names{Dir: string(d.images), Record: string(a.Attempt)}
		if e.Paths != nil {
			want.Docker.Paths = &dockerproxy.Paths{Mounts: e.Paths.Mounts, Links: e.Paths.Links, Container: docker.ContainerName(a.Attempt)}
		}
	}
	if e.Private {
		d.private.socket(a, want.Docker)
		want.Docker.Private.HostLoopback = e.Executor != ci.ExecutorDocker
	}
	if e.Job != nil {
		want.Docker.Job = &dockerproxy.Job{
			Container: docker.ContainerName(a.Attempt), Network: runtime.AttemptNetwork(a.Attempt), PortsSocket: e.Job.PortsSocket,
		}
	}
	if len(a.ToolCaches) > 0 {
		want.ToolCaches = &gateway.ToolCaches{
			Grants: a.ToolCaches, Prefix: logpath.Caches(rootOf(a), a.Tenant), Hits: e.ToolHits, Token: e.ToolToken, Context: []byte(e.ToolContext),
		}
	}
	got, err := d.link.Open(ctx, want)
	if err != nil {
		return supervisor.Opened{}, err
	}
	if a.Restricted && d.engine != nil {
		// Record the images that other steps have built before this step resolves its image.
		if err := d.recordNamedImages(ctx); err != nil {
			return supervisor.Opened{}, err
		}
	}
	opened := supervisor.Opened{Folder: got.Folder, Docker: got.Docker}
	if want.S3 != nil {
		opened.S3 = e.S3
		opened.S3.Region = d.region
		opened.S3.Endpoint, opened.NoS3 = d.s3Endpoint(e.Executor, got.Endpoint)
	}
	return opened, nil
}

// s3Endpoint returns url if steps of the executor can reach it, and otherwise the reason why they cannot.
func (d stepEndpoints) s3Endpoint(executor, url string) (usable, reason string) {
	switch {
	case url == "":
		return "", "the containers' network is not on this host"
	case executor == ci.ExecutorDocker && d.firewall.isBlocked():
		return "", "a firewall of this host blocks traffic from containers"
	}
	return url, ""
}

func (d stepEndpoints) Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error) {
	return d.link.Puts(ctx, attempt)
}

func (d stepEndpoints) EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error) {
	return d.link.EngineLost(ctx, attempt)
}

func (d stepEndpoints) FinishToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) ([]ci.ToolCacheUse, []string, error) {
	return d.link.FinishToolCaches(ctx, attempt, passed)
}

func (d stepEndpoints) ToolCacheNotes(ctx context.Context, attempt ci.AttemptID) ([]string, error) {
	return d.link.ToolCacheNotes(ctx, attempt)
}

func (d stepEndpoints) Close(ctx context.Context, a *wire.Assignment) error {
	if supervisor.UsesHostEngine(a) && d.engine != nil {
		// The gateway forgets an attempt's images when its endpoints close, so record them first. If that
		// fails, each image keeps its previous record or is treated as foreign.
		if images, err := d.link.Images(ctx, a.Attempt); err == nil {
			d.engine.Used(ctx, images)
			if a.Step.Build != nil {
				// The record of a base can name an image that a user has pulled, which disk clean-up must keep.
				maps.DeleteFunc(images, func(name, _ string) bool { return strings.HasPrefix(name, buildjob.BaseRecords+":") })
				d.engine.Built(ctx, images)
			}
		}
		_ = d.recordNamedImages(ctx) // best effort too
	}
	return d.link.Close(ctx, a.Attempt)
}

func (d stepEndpoints) recordNamedImages(ctx context.Context) error {
	all, err := d.link.NamedImages(ctx)
	for _, named := range all {
		err = errors.Join(err, d.engine.Named(ctx, named))
	}
	return err
}
