//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// writers is the number of concurrent clients.
const writers = 64

const stepYAML = `  - id: test%d
    needs: []
    image: golang:1
    run: go test ./...
    resources: { cpu: 1, memory: 1Gi }
`

// tenant submits runs with its own token, through each member in turn as a load balancer would.
type tenant struct {
	id      ci.TenantID
	members []slipwayv1connect.RunServiceClient
	turn    atomic.Uint64
}

func createTenants(ctx context.Context, c *cluster, prefix string, n int) ([]*tenant, error) {
	identity := service(c, c.members[0], c.token, slipwayv1connect.NewIdentityServiceClient)
	quotas := service(c, c.members[0], c.token, slipwayv1connect.NewTenantServiceClient)
	tenants := make([]*tenant, n)
	return tenants, concurrently(ctx, n, func(ctx context.Context, i int) error {
		name := fmt.Sprint(prefix, "-", i)
		if _, err := identity.CreateTenant(ctx, &pb.CreateTenantRequest{Id: name, Grants: []string{ci.GrantHostAccess}}); err != nil {
			return err
		}
		// No tenant reaches this quota, but the scheduler has to check it.
		if _, err := quotas.SetQuota(ctx, &pb.SetQuotaRequest{Tenant: name, Limit: &pb.Quota{RunningSteps: 1_000_000}}); err != nil {
			return err
		}
		token, err := identity.CreateToken(ctx, &pb.CreateTokenRequest{User: name, Tenant: name})
		if err != nil {
			return err
		}
		tenants[i] = &tenant{id: ci.TenantID(name)}
		for _, m := range c.members {
			tenants[i].members = append(tenants[i].members, service(c, m, token.GetSecret(), slipwayv1connect.NewRunServiceClient))
		}
		return nil
	})
}

func (t *tenant) submit(ctx context.Context) error { return t.submitSteps(ctx, 1) }

// submitSteps creates a run of independent steps for a new commit. It retries while the cluster is unavailable.
func (t *tenant) submitSteps(ctx context.Context, steps int) error {
	workflow := fmt.Appendf(nil, "version: 1\nname: %s\nsteps:\n", t.id)
	for i := range steps {
		workflow = fmt.Appendf(workflow, stepYAML, i)
	}
	var sha [20]byte
	_, _ = rand.Read(sha[:]) // never fails
	req := &pb.SubmitRunRequest{
		WorkflowYaml: string(workflow), File: "ci.yaml", IdempotencyKey: id.New(),
		Repo: "https://git.example.com/company/" + string(t.id) + ".git", Sha: hex.EncodeToString(sha[:]), Ref: "refs/heads/main", Branch: "main",
	}
	return whileUnavailable(ctx, func() error {
		_, err := t.members[t.turn.Add(1)%uint64(len(t.members))].SubmitRun(ctx, req)
		return err
	})
}

// concurrently calls do for 0 to n-1, from as many goroutines as there are writers.
func concurrently(ctx context.Context, n int, do func(ctx context.Context, i int) error) error {
	var next atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range writers {
		g.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := do(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}
