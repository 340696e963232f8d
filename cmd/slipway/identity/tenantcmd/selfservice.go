package tenantcmd

import (
	"context"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// createOwn creates a tenant through self-service, after the server has refused the
// caller the administrator's call. For an API token, that refusal stands.
func createOwn(ctx context.Context, env *cli.Env, req *pb.CreateTenantRequest, refusal error) error {
	sessions, err := cli.Service(env, slipwayv1connect.NewSessionServiceClient)
	if err != nil {
		return err
	}
	if me, err := sessions.GetCurrentUser(ctx, &pb.GetCurrentUserRequest{}); err != nil || me.GetUser() == nil {
		return refusal
	}
	if len(req.GetGrants()) > 0 || req.GetMaxQueued() != 0 {
		return cli.Usagef("only a cluster administrator can choose --grant and --max-queued; a self-service tenant gets the template's settings")
	}
	tenants, err := cli.Service(env, slipwayv1connect.NewTenantServiceClient)
	if err != nil {
		return err
	}
	res, err := tenants.CreateOwnTenant(ctx, &pb.CreateOwnTenantRequest{Name: req.GetId()})
	if err != nil {
		return err
	}
	name := res.GetTenant().GetId()
	return env.Print(res.GetTenant(), name,
		env.Line("created tenant %s with you as its admin; add teammates with: slipway member add USER --tenant %s", name, name))
}
