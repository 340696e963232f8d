package provider

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	api "github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// outageTimeout is how long operations wait for an unavailable cluster. It outlasts an election.
	outageTimeout = 30 * time.Second
	retryInterval = 500 * time.Millisecond
)

// cluster is the connection that all resources share.
type cluster struct {
	id string
	// readOnly is set for a token that can plan, but not apply.
	readOnly bool
	ledger   ledger

	actions      api.ActionsServiceClient
	backups      api.BackupServiceClient
	environments api.EnvironmentServiceClient
	fleet        api.FleetServiceClient
	grants       api.GrantServiceClient
	identity     api.IdentityServiceClient
	images       api.ImageServiceClient
	members      api.MemberServiceClient
	plans        api.PlanServiceClient
	policies     api.PolicyServiceClient
	removals     api.RemovalServiceClient
	repos        api.RepoServiceClient
	secrets      api.SecretServiceClient
	tenants      api.TenantServiceClient
	variables    api.VariableServiceClient

	// runners serializes the changes of Actions runners, because the API replaces them as one list.
	runners sync.Mutex
	// outageStart is nil while the cluster answers. It is shared, so that each resource does not wait in turn.
	outageStart atomic.Pointer[time.Time]
}

// connectFromEnvironment connects to the cluster that the CLI's variables name.
func connectFromEnvironment(ctx context.Context) (*cluster, error) {
	cfg := client.Config{
		Servers: strings.Fields(strings.ReplaceAll(os.Getenv("SLIPWAY_URL"), ",", " ")),
		Token:   os.Getenv("SLIPWAY_TOKEN"),
		CAFile:  os.Getenv("SLIPWAY_CA_FILE"),
		Origin:  "SLIPWAY_URL",
	}
	if len(cfg.Servers) == 0 || cfg.Token == "" {
		return nil, errors.New("set SLIPWAY_URL and SLIPWAY_TOKEN, and SLIPWAY_CA_FILE if the cluster has its own CA")
	}
	first, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer first.Close()
	info, err := first.Admin().GetInfo(ctx, &pb.GetInfoRequest{})
	if err != nil {
		return nil, err
	}
	// The API hides objects from other callers, and a hidden object would count as deleted.
	if info.GetRole() == "" || info.GetTenant() != "" {
		return nil, fmt.Errorf("SLIPWAY_TOKEN belongs to %s, who is not a cluster administrator or a viewer of all tenants; "+
			"create a token with `slipway token create --all-tenants`, with `--role viewer` to plan or `--role admin` to apply", info.GetUser())
	}
	cfg.Members = info.GetMembers()
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	return &cluster{
		id:           info.GetCluster(),
		readOnly:     info.GetRole() != string(ci.RoleAdmin),
		actions:      service(c, api.NewActionsServiceClient),
		backups:      service(c, api.NewBackupServiceClient),
		environments: service(c, api.NewEnvironmentServiceClient),
		fleet:        service(c, api.NewFleetServiceClient),
		grants:       service(c, api.NewGrantServiceClient),
		identity:     service(c, api.NewIdentityServiceClient),
		images:       service(c, api.NewImageServiceClient),
		members:      service(c, api.NewMemberServiceClient),
		plans:        service(c, api.NewPlanServiceClient),
		policies:     service(c, api.NewPolicyServiceClient),
		removals:     service(c, api.NewRemovalServiceClient),
		repos:        service(c, api.NewRepoServiceClient),
		secrets:      service(c, api.NewSecretServiceClient),
		tenants:      service(c, api.NewTenantServiceClient),
		variables:    service(c, api.NewVariableServiceClient),
	}, nil
}

// checkOwns refuses a resource of another cluster. The ID is empty in a state from before the provider stored it.
func (c *cluster) checkOwns(clusterID string) error {
	if clusterID == "" || clusterID == c.id {
		return nil
	}
	return fmt.Errorf("it belongs to cluster %s, but SLIPWAY_URL leads to cluster %s; set SLIPWAY_URL and SLIPWAY_TOKEN for the cluster of this state",
		clusterID, c.id)
}

// service returns a generated client with c's failover, which accepts no stale response.
func service[T any](c *client.Client, newClient func(connect.HTTPClient, string, ...connect.ClientOption) T) T {
	outermost := []connect.ClientOption{connect.WithInterceptors(connect.UnaryInterceptorFunc(rejectStale))}
	return client.Service(c, func(transport connect.HTTPClient, url string, options ...connect.ClientOption) T {
		return newClient(transport, url, slices.Concat(outermost, options)...)
	})
}

// rejectStale fails a read that a coordinator answered without a leader, because it may lack objects that exist.
func rejectStale(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		res, err := next(ctx, req)
		if err == nil && res.Header().Get("Slipway-Stale") != "" {
			return nil, ci.Errorf(ci.Unavailable, "the cluster has no leader, so its answers may be outdated")
		}
		return res, err
	}
}

// retry repeats an operation while the cluster is unavailable. The client does not repeat a change whose outcome is
// unknown, so the operation must be idempotent.
func (c *cluster) retry(ctx context.Context, operation func() error) error {
	for {
		err := operation()
		if !hasKind(err, ci.Unavailable) {
			c.outageStart.Store(nil)
			return err
		}
		c.outageStart.CompareAndSwap(nil, new(time.Now()))
		start := c.outageStart.Load()
		if start != nil && time.Since(*start) > outageTimeout {
			return err
		}
		if !pause(ctx, retryInterval) {
			return err
		}
	}
}

// pause waits, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
