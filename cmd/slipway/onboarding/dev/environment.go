package dev

import (
	"context"
	"fmt"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/service"
)

// Environment is the development environment that a fleet without one gets.
const Environment = "dev"

// ensureEnvironment gives `slipway up` a place to deploy to. It leaves a user's environments as they are.
func (f *devFleet) ensureEnvironment(ctx context.Context, a cli.Announcement) error {
	cl, err := f.client(a)
	if err != nil {
		return err
	}
	defer cl.Close()
	environments := slipway.Service(cl, slipwayv1connect.NewEnvironmentServiceClient)
	list, err := environments.ListEnvironments(ctx, &pb.ListEnvironmentsRequest{})
	if err != nil {
		return err
	}
	for _, e := range list.GetEnvironments() {
		if e.GetTier() == string(service.TierDevelopment) || e.GetName() == Environment {
			return nil
		}
	}
	settings := &pb.EnvironmentSettings{Tier: new(string(service.TierDevelopment))}
	_, err = environments.CreateEnvironment(ctx, &pb.CreateEnvironmentRequest{Name: Environment, Settings: settings})
	return err
}

// serviceURLs returns the form of a service's URL, whose port is not the default if that was taken.
// It returns "" if the fleet cannot host services.
func (f *devFleet) serviceURLs(ctx context.Context, a cli.Announcement) string {
	cl, err := f.client(a)
	if err != nil || f.engine == "" {
		return ""
	}
	defer cl.Close()
	environments := slipway.Service(cl, slipwayv1connect.NewEnvironmentServiceClient)
	// The proxy reports its port just after the agent has registered.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for tick := time.Tick(20 * time.Millisecond); ; <-tick {
		list, err := environments.ListEnvironments(ctx, &pb.ListEnvironmentsRequest{})
		if err != nil {
			return ""
		}
		for _, e := range list.GetEnvironments() {
			for _, host := range e.GetHosts() {
				if host.GetHttpPort() != 0 {
					return fmt.Sprintf("http://SERVICE.%s:%d", e.GetDomain(), host.GetHttpPort())
				}
			}
		}
	}
}
