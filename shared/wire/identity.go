package wire

import (
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Token renders an API token as it is at the cluster time now.
func Token(t *ci.Token, now ci.ClusterTime) *pb.Token {
	m := &pb.Token{
		Id: string(t.ID), User: t.User, Team: t.Team, Role: string(t.Role), Tenant: string(t.Tenant),
		CreatedAt: stamp(t.CreatedAt), ExpiresAt: stamp(t.ExpiresAt), Expired: t.Expired(now),
	}
	if t.CreatedBy != (ci.Actor{}) {
		m.CreatedBy = t.CreatedBy.String()
	}
	return m
}

// Tenant renders a tenant of which so many steps wait.
func Tenant(t *ci.Tenant, queued int) *pb.Tenant {
	limit := t.MaxQueued
	if limit == 0 {
		limit = ci.DefaultMaxQueued
	}
	return &pb.Tenant{Id: string(t.ID), Grants: t.Grants, MaxQueued: int32(limit), Queued: int32(queued), CreatedAt: stamp(t.CreatedAt), HostAccess: !t.Restricted}
}

// Pool renders a pool with so many agents in it.
func Pool(p *ci.Pool, agents int) *pb.Pool {
	return &pb.Pool{Name: p.Name, Tenant: string(p.Tenant), Shared: p.Shared, Agents: int32(agents)}
}

// JoinToken renders a join token as it is at the cluster time now.
func JoinToken(t *ci.JoinToken, now ci.ClusterTime) *pb.JoinToken {
	return &pb.JoinToken{
		Id: string(t.ID), Role: string(t.Role), Uses: int32(t.Uses), Left: int32(t.Left),
		Pool: t.Pool, Tags: t.Tags, Note: t.Note, CreatedBy: t.CreatedBy.String(),
		CreatedAt: stamp(t.CreatedAt), ExpiresAt: stamp(t.ExpiresAt), Expired: now >= t.Expires,
	}
}
