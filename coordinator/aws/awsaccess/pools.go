package awsaccess

import (
	"cmp"
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// PoolRequest asks for the session with which the coordinators scale a pool.
func PoolRequest(pool, role string) objectstore.RoleRequest {
	return objectstore.RoleRequest{Role: role, Session: "slipway-scaler", ExternalID: "slipway:pool:" + pool}
}

// PoolConfig configures AWS clients that scale a pool. The defaults are the store's credentials and region.
func (c *Client) PoolConfig(ctx context.Context, pool, role, region string) (aws.Config, error) {
	cfg := c.store.ServiceConfig()
	cfg.Region = cmp.Or(region, cfg.Region)
	if role == "" {
		return cfg, nil
	}
	request := PoolRequest(pool, role)
	session, err := c.sessions.get(ctx, request.ExternalID+" "+role, func(ctx context.Context) (objectstore.Credentials, error) {
		return c.AssumeRole(ctx, request)
	})
	if err != nil {
		return aws.Config{}, err
	}
	return c.ConfigWith(session, cfg.Region), nil
}
