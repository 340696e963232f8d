package tenantcmd

import (
	"context"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// canRestrict returns an error unless the leader supports restricted tenants. A leader
// of the first release ignores that field and would create a tenant with host access.
// The probe is an empty SetGrant call, which reaches the leader and changes nothing.
func canRestrict(ctx context.Context, env *cli.Env) error {
	client, err := env.Client()
	if err != nil {
		return err
	}
	_, err = slipway.Service(client, slipwayv1connect.NewGrantServiceClient).SetGrant(ctx, &pb.SetGrantRequest{})
	if ci.KindOf(err) == ci.Invalid {
		return nil
	}
	return err
}
