package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// zoneTag is the agent tag that names its zone.
const zoneTag = "zone"

// renderService returns a service without its instances, volumes and configuration.
func renderService(v *state.View, s *service.Service) *pb.Service {
	out := &pb.Service{
		Name: s.Key.Service, Environment: s.Key.Environment, Sandbox: s.Key.Sandbox, Tenant: string(s.Tenant),
		Url: v.URL(s.Key), Verified: lastVerified(v, s), CreatedAt: timestamppb.New(s.CreatedAt),
	}
	if s.Last != s.Current {
		out.Latest = renderDeployment(v, v.Deployment(s.Key, s.Last))
		out.Replicas = out.GetLatest().GetReplicas()
	}
	current := v.Deployment(s.Key, s.Current)
	if current != nil {
		out.Current = renderDeployment(v, current)
		out.Release, out.Image, out.Commit = out.GetCurrent().GetRelease(), out.GetCurrent().GetImage(), out.GetCurrent().GetCommit()
		out.Replicas = int32(s.Replicas(current))
		out.Scaled = s.Scale != nil && (*s.Scale != current.Config.Replicas || current.Config.Autoscale.On())
		out.Autoscaling = renderAutoscaling(v, s)
	}
	out.Healthy = int32(v.HealthyInstances(s))
	status := servicehealth.Of(v, s)
	out.State, out.Message = status.State, status.Message
	out.Verdict = renderServiceVerdict(v, s)
	addProcesses(v, s, out)
	return out
}

func renderServiceVerdict(v *state.View, s *service.Service) *pb.ServiceVerdict {
	verdict := servicehealth.Verdict(v, s)
	out := &pb.ServiceVerdict{State: verdict.State, Message: verdict.Message}
	if verdict.State == servicehealth.Failing {
		out.FailingSince = timestamppb.New(s.Failing.Since)
	}
	return out
}

// isVerified reports whether a deployment has passed a verification of its own. Without a workflow, its rollout is one.
func isVerified(v *state.View, d *service.Deployment) bool {
	own := d.OwnVerification()
	rolloutCounts := own == "" && v.Release(d.Release).File.For(d.Key.Environment).Verify == nil
	return d.Phase == service.PhaseSucceeded && (own == service.VerificationPassed || rolloutCounts)
}

// lastVerified returns the number of a service's latest deployment that is verified, or 0.
func lastVerified(v *state.View, s *service.Service) int32 {
	stable := v.Deployment(s.Key, s.Verified)
	if stable == nil || isVerified(v, stable) {
		return int32(s.Verified)
	}
	for _, d := range v.Deployments(s.Key) {
		if d.Number < s.Verified && isVerified(v, d) {
			return int32(d.Number)
		}
	}
	return 0
}

// restoreWarnings names, for `cluster status`, the services that run a release that a restored snapshot lacks.
func restoreWarnings(v *state.View) (warnings []string) {
	for _, s := range v.Services() {
		if len(s.Newer()) > 0 && s.Target == 0 && s.Waiting != "" {
			warnings = append(warnings, fmt.Sprintf("service %s of tenant %s: %s", s.Key, s.Tenant, s.Waiting))
		}
	}
	return warnings
}

func renderServiceDetails(v *state.View, s *service.Service) *pb.Service {
	out := renderService(v, s)
	out.Source, out.Data = sourceOf(v, s.Key.Owner().Service), renderServiceData(v, s)
	out.Instances, out.Volumes = renderInstances(v, s), renderVolumes(v, v.VolumesOf(s.Key))
	out.Egress = renderEgress(v, s)
	out.OutdatedSecrets = renderOutdatedSecrets(v, s, nil)
	out.Warnings = deploymentWarnings(v, v.Deployment(s.Key, cmp.Or(s.Target, s.Current))).texts()
	if d := pipeline.RollbackTarget(v, s.Key, pipeline.SecretsCurrent); d != nil {
		out.RollbackTarget = int32(d.Number)
	}
	for _, d := range []*pb.Deployment{out.GetCurrent(), out.GetLatest()} {
		if d != nil {
			d.Config = renderConfig(v.Deployment(s.Key, int(d.GetNumber())))
		}
	}
	return out
}

func receivesTraffic(v *state.View, in *service.Instance) bool {
	a := v.Agent(in.Agent)
	return in.Serves() && !in.Standby && a != nil && !a.Away()
}

func renderInstances(v *state.View, s *service.Service) (list []*pb.ServiceInstance) {
	for i := range s.Instances {
		in := &s.Instances[i]
		out := &pb.ServiceInstance{
			Id: string(in.ID), Deployment: int32(in.Deployment), Agent: string(in.Agent), State: in.Status.State.String(),
			Message: servicehealth.InstanceMessage(v, in), Role: instanceRole(in), Restarts: int32(in.Status.Restarts), CreatedAt: timestamppb.New(in.CreatedAt),
		}
		out.Process = in.Process
		if a := v.Agent(in.Agent); a != nil {
			out.Agent, out.Zone = a.Name, a.Tags[zoneTag]
		}
		if d := v.Deployment(s.Key, in.Deployment); d != nil {
			out.Release = v.Release(d.Release).Name()
		}
		for _, exit := range in.Status.Exits {
			if exit.Reason != "" {
				out.RecentRestarts = append(out.RecentRestarts, &pb.InstanceRestart{At: &timestamppb.Timestamp{Seconds: exit.At}, Reason: exit.Reason})
			}
		}
		list = append(list, out)
	}
	return list
}

func instanceRole(in *service.Instance) string {
	switch {
	case in.Want == service.WantStop:
		return "stopping"
	case in.Want == service.WantKeep:
		return "kept"
	case in.Process == service.OneOff:
		return "one-off"
	case in.IsJob():
		return "job"
	case in.Task:
		return "before"
	case in.Want == service.WantPrepare:
		return "pull"
	case in.Standby:
		return "standby"
	}
	return "replica"
}

// renderDeployment returns a deployment without its configuration, or nil for nil.
func renderDeployment(v *state.View, d *service.Deployment) *pb.Deployment {
	if d == nil {
		return nil
	}
	out := &pb.Deployment{
		Service: d.Key.Service, Environment: d.Key.Environment, Sandbox: d.Key.Sandbox, Number: int32(d.Number), Kind: string(d.Kind),
		Phase: string(d.Phase), Done: d.Phase.Terminal(), Reason: d.Reason, Verification: string(d.OwnVerification()),
		Replicas: int32(d.Config.Replicas), Restores: int32(d.Restores), Note: d.Note, By: d.By.String(), StartedAt: timestamppb.New(d.StartedAt),
	}
	out.Canary = renderCanary(d)
	addPromotion(v, d, out)
	if d.Phase.Terminal() {
		out.FinishedAt = timestamppb.New(d.FinishedAt)
	}
	if r := v.Release(d.Release); r != nil {
		out.Release, out.Image, out.Commit = r.Name(), cmp.Or(r.Digest, r.Image), r.Source.SHA
		out.Change = releaseChange(v, r)
		out.ReleaseDeleted = r.Deleted != nil
	}
	s := v.Service(d.Key)
	if s == nil || d.Number != s.Current && d.Number != s.Target {
		return out
	}
	out.Replicas = int32(s.Replicas(d))
	if d.Number == s.Target {
		out.Reason = servicehealth.Reason(v, s, d)
	}
	for i := range s.Instances {
		switch in := &s.Instances[i]; {
		case in.Deployment == d.Number && receivesTraffic(v, in):
			out.Healthy++
		case in.Deployment < d.Number && d.Number == s.Target && in.Process == "" && instanceRole(in) == "replica":
			out.Outdated++
		}
	}
	return out
}

func renderRelease(v *state.View, r *service.Release) *pb.Release {
	out := &pb.Release{
		Name: r.Name(), Service: r.Service, Tenant: string(r.Tenant), Id: r.ID, Image: r.Image, Digest: r.Digest,
		Commit: r.Source.SHA, Branch: r.Source.Branch, Repo: r.Source.Repo, Run: string(r.Run), Trust: r.Trust.String(),
		Pipeline: r.File.Pipeline, CreatedBy: r.CreatedBy.String(), CreatedAt: timestamppb.New(r.CreatedAt),
		Ref:    valid(pipeline.RefOf(v, r)),
		Change: releaseChange(v, r), RunName: r.RunName, Platforms: r.Platforms,
	}
	if r.Deleted != nil {
		out.DeletedAt = timestamppb.New(r.Deleted.At)
		out.DeletedBy = r.Deleted.By.String()
	}
	if r.Provenance != nil {
		out.Run = string(r.Provenance.Run)
	}
	for _, in := range v.ReleaseInputs(r) {
		out.ManualInputs = append(out.ManualInputs, valid(in.String()))
	}
	for _, s := range v.ServicesOf(r.Tenant) {
		if d := v.Deployment(s.Key, s.Current); d != nil && d.Release == r.ID && !s.Removing {
			out.Environments = append(out.Environments, strings.TrimSuffix(s.Key.Environment+"/"+s.Key.Sandbox, "/"))
		}
	}
	return out
}

func renderVolumes(v *state.View, volumes []*service.Volume) (list []*pb.Volume) {
	for _, volume := range volumes {
		out := &pb.Volume{
			Id: volume.ID, Name: volume.Name, Service: volume.Key.Service, Environment: volume.Key.Environment, Sandbox: volume.Key.Sandbox,
			Tenant: string(volume.Tenant), Agent: volume.AgentName, State: "unused", CreatedAt: timestamppb.New(volume.CreatedAt),
		}
		mountPath := func(number int) string {
			if d := v.Deployment(volume.Key, number); d != nil {
				if i := slices.IndexFunc(d.Config.Volumes, func(m service.Mount) bool { return m.Name == volume.Name }); i >= 0 {
					return d.Config.Volumes[i].Path
				}
			}
			return ""
		}
		if s := v.Service(volume.Key); s != nil {
			out.Path = mountPath(s.Current)
			if slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Process == "" && mountPath(in.Deployment) != "" }) {
				out.State = "in_use"
			}
		}
		if volume.Deleting {
			out.State = "deleting"
		} else if !volume.Created {
			out.State = "pending"
		}
		addVolumeCare(v, volume, out)
		list = append(list, out)
	}
	return list
}
