package servicecmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func scaleCommand(env *cli.Env) *cobra.Command {
	var t target
	var wait bool
	var process string
	cmd := &cobra.Command{
		Use:   "scale ENV REPLICAS",
		Short: "Change the number of replicas",
		Long: `Change the number of replicas. The new number lasts until a deployment changes the
number in the service file. A REPLICAS of "default" returns to the file's number.
A number suspends autoscaling, and "default" resumes it.`,
		Example: `  slipway service scale prod 6 --wait
  slipway service scale prod 3 --process worker
  slipway service scale prod default`,
		Args: cli.Exactly(2, "an environment and a number of replicas"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var req pb.ScaleServiceRequest
			if n, err := strconv.ParseUint(args[1], 10, 31); err == nil {
				req.Replicas = new(int32(n))
			} else if args[1] != "default" {
				return cli.Usagef("REPLICAS must be a number or default, not %q", args[1])
			}
			if process != "" && process != service.MainProcess {
				return t.scaleProcess(cmd.Context(), env, args[0], process, req.Replicas, wait)
			}
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			req.Environment, req.Service, req.Sandbox, req.Tenant = t.environment, t.service, t.sandbox, t.tenant
			res, err := hosting.ScaleService(cmd.Context(), &req)
			if err != nil {
				return promotionview.Refusal(err)
			}
			s := res.GetService()
			if wait {
				if s, err = await(cmd.Context(), env, hosting, s, settled); err != nil {
					return err
				}
			}
			return env.Print(s, s.GetName(), env.Line("scaled %s in %s to %d (%d healthy)", s.GetName(), serviceview.Place(s), s.GetReplicas(), s.GetHealthy()))
		},
	}
	t.bind(cmd)
	cmd.Flags().StringVar(&process, "process", "", "scale the process with this `NAME` (default deploy)")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until that many replicas are healthy and the others have stopped")
	return cmd
}

func settled(s *pb.Service) bool {
	return s.GetHealthy() == s.GetReplicas() && !unsettled(s, "")
}

// await shows a service's progress until done returns true.
func await(ctx context.Context, env *cli.Env, hosting slipwayv1connect.HostingServiceClient, s *pb.Service, done func(*pb.Service) bool) (*pb.Service, error) {
	ctx, progress := serviceview.NewProgress(ctx, env)
	req := &pb.GetServiceRequest{Environment: s.GetEnvironment(), Service: s.GetName(), Sandbox: s.GetSandbox(), WaitSeconds: serviceview.PollSeconds}
	for {
		res, err := hosting.GetService(ctx, req)
		if s = res.GetService(); err != nil || done(s) {
			return s, err
		}
		line := fmt.Sprintf("%s: %d healthy of %s", s.GetState(), s.GetHealthy(), render.Count(len(s.GetInstances()), "instance"))
		if s.GetMessage() != "" {
			line += " (" + serviceview.Lines(s.GetMessage()) + ")"
		}
		progress.Print(line)
		req.Version = res.GetVersion()
	}
}

func restartCommand(env *cli.Env) *cobra.Command {
	var t target
	var req pb.RestartServiceRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "restart ENV",
		Short: "Replace a service's instances without changing its release",
		Long: `Replace the instances in a rolling update, with the same release and the current
versions of its secrets. The before command does not run.`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			req.Environment, req.Service, req.Sandbox, req.Tenant = t.environment, t.service, t.sandbox, t.tenant
			res, err := hosting.RestartService(cmd.Context(), &req)
			if err != nil {
				return promotionview.Refusal(err)
			}
			return serviceview.Report(cmd.Context(), env, res.GetDeployment(), wait)
		},
	}
	t.bind(cmd)
	cmd.Flags().StringVarP(&req.Note, "message", "m", "", "`TEXT` for the history and the audit log")
	cmd.Flags().BoolVar(&wait, "wait", false, "show the rollout's progress, and exit with an error unless it succeeds")
	return cmd
}

func cancelCommand(env *cli.Env) *cobra.Command {
	var t target
	var req pb.CancelDeploymentRequest
	cmd := &cobra.Command{
		Use:   "cancel ENV",
		Short: "Cancel a rollout or its verification, and return to the previous release",
		Args:  oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			hosting, err := t.resolve(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			req.Environment, req.Service, req.Sandbox, req.Tenant = t.environment, t.service, t.sandbox, t.tenant
			res, err := hosting.CancelDeployment(cmd.Context(), &req)
			if err != nil {
				return err
			}
			d, what := res.GetDeployment(), ""
			if d.GetPhase() == "succeeded" {
				what = "the verification of "
			}
			return env.Print(res, deploymentNumber(d), env.Line("canceled %s%s", what, serviceview.Title(d)))
		},
	}
	t.bind(cmd)
	cmd.Flags().StringVarP(&req.Note, "message", "m", "", "`TEXT` for the history and the audit log")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	var t target
	var wait bool
	cmd := &cobra.Command{
		Use:     "rm ENV",
		Aliases: []string{"remove"},
		Short:   "Remove a service from an environment, and keep its volumes",
		Long: `Stop a service in one environment, after listing what depends on it there. Its pipeline can
deploy it again; "slipway service retire" removes a service permanently.`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error { return remove(cmd.Context(), env, t, args[0], wait) },
	}
	serviceview.ServiceFlag(cmd, &t.service)
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until its instances have stopped")
	return cmd
}

func remove(ctx context.Context, env *cli.Env, t target, environment string, wait bool) error {
	hosting, err := t.resolve(ctx, env, environment)
	if err != nil {
		return err
	}
	found, err := hosting.GetService(ctx, &pb.GetServiceRequest{Environment: t.environment, Service: t.service, Tenant: t.tenant})
	if err != nil {
		return err
	}
	s := found.GetService()
	removals, err := removalview.Client(env)
	if err != nil {
		return err
	}
	plan, err := removals.GetServiceRemovalPlan(ctx, &pb.GetServiceRemovalPlanRequest{Environment: t.environment, Service: s.GetName(), Tenant: t.tenant})
	if err != nil {
		return err
	}
	if err := removalview.Confirm(ctx, env, plan, fmt.Sprintf("stop %s in %s and delete its history there", s.GetName(), environment)); err != nil {
		return err
	}
	res, err := hosting.RemoveService(ctx, &pb.RemoveServiceRequest{Environment: t.environment, Service: s.GetName(), Tenant: t.tenant})
	if err != nil {
		return err
	}
	verb := "removing"
	if wait {
		if err := awaitRemoval(ctx, env, hosting, s, res.GetVolumes()); err != nil {
			return err
		}
		verb = "removed"
	}
	return env.Print(res, s.GetName(), func() error {
		fmt.Fprintf(env.Out, "%s %s from %s\n", verb, s.GetName(), environment)
		for _, v := range res.GetVolumes() {
			fmt.Fprintf(env.Out, "volume %s keeps its data; delete it with `slipway volume rm %s`\n", v.GetName(), serviceview.VolumePath(v))
		}
		for _, owned := range res.GetOwned() {
			fmt.Fprintf(env.Out, "%s stays behind its gates until `slipway ownership release %s/%s`\n", owned, environment, s.GetName())
		}
		return nil
	})
}

// awaitRemoval waits until a service and the databases that use its volumes have stopped, or it is deployed again.
func awaitRemoval(ctx context.Context, env *cli.Env, hosting slipwayv1connect.HostingServiceClient, s *pb.Service, volumes []*pb.Volume) error {
	redeployed := func(now *pb.Service) bool { return now.GetState() != "removing" }
	_, err := await(ctx, env, hosting, s, redeployed)
	if ci.KindOf(err) != ci.NotFound {
		return err
	}
	// A database's removal starts later, so its own state does not show a new deployment.
	ownerExists := func(*pb.Service) bool {
		_, err := hosting.GetService(ctx, &pb.GetServiceRequest{Environment: s.GetEnvironment(), Service: s.GetName()})
		return err == nil
	}
	for _, v := range volumes {
		_, err := await(ctx, env, hosting, &pb.Service{Environment: s.GetEnvironment(), Name: v.GetService()}, ownerExists)
		if ci.KindOf(err) != ci.NotFound {
			return err
		}
	}
	return nil
}
