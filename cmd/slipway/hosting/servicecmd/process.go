package servicecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func processOf(s *pb.Service, name string) *pb.ServiceProcess {
	if i := slices.IndexFunc(s.GetProcesses(), func(p *pb.ServiceProcess) bool { return p.GetName() == name }); i >= 0 {
		return s.GetProcesses()[i]
	}
	return nil
}

// scaleProcess is `slipway service scale --process`.
func (t *target) scaleProcess(ctx context.Context, env *cli.Env, environment, name string, replicas *int32, wait bool) error {
	api, err := t.processes(ctx, env, environment)
	if err != nil {
		return err
	}
	res, err := api.ScaleProcess(ctx, &pb.ScaleProcessRequest{
		Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant, Process: name, Replicas: replicas,
	})
	if err != nil {
		return promotionview.Refusal(err)
	}
	s := res.GetService()
	if wait {
		hosting, err := serviceview.Hosting(env)
		if err != nil {
			return err
		}
		s, err = await(ctx, env, hosting, s, func(s *pb.Service) bool {
			return processOf(s, name).GetHealthy() == processOf(s, name).GetReplicas() && !unsettled(s, name)
		})
		if err != nil {
			return err
		}
	}
	p := processOf(s, name)
	return env.Print(s, s.GetName(), env.Line("scaled process %s of %s in %s to %d (%d healthy)",
		name, s.GetName(), serviceview.Place(s), p.GetReplicas(), p.GetHealthy()))
}

// unsettled reports whether an instance of a process is starting or stopping.
func unsettled(s *pb.Service, process string) bool {
	return slices.ContainsFunc(s.GetInstances(), func(in *pb.ServiceInstance) bool {
		return in.GetProcess() == process && (in.GetRole() == "stopping" || in.GetRole() == "replica" && in.GetState() != "healthy")
	})
}

// describeProcesses returns a line such as "mailer 1 of 1 healthy, worker 2 of 3 healthy".
func describeProcesses(s *pb.Service) (text string) {
	for i, p := range s.GetProcesses() {
		if i > 0 {
			text += ", "
		}
		if text += fmt.Sprintf("%s %d of %d healthy", p.GetName(), p.GetHealthy(), p.GetReplicas()); p.GetScaled() {
			text += " (scaled manually)"
		}
	}
	return text
}

// roleOf returns an instance's role, with the name of its process or job.
func roleOf(in *pb.ServiceInstance) string {
	if in.GetProcess() == "" || in.GetRole() == "one-off" {
		return in.GetRole()
	}
	return in.GetRole() + " (" + in.GetProcess() + ")"
}
