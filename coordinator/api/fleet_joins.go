package api

import (
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/expiry"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultJoinTTL = 24 * time.Hour
	maxJoinTTL     = 30 * 24 * time.Hour
	minJoinTTL     = time.Second
	maxTags        = 64
)

// Joins provides the details of this node that go with a join token.
type Joins interface {
	// Pin returns the fingerprint of the cluster's CA, which join tokens contain.
	Pin() string
	// NodePorts are the addresses that hosts may join at.
	NodePorts() []string
	// InstallScript returns the URL of the script that installs Slipway on a host, and its SHA-256 in hex.
	InstallScript() (url, sha256 string, err error)
}

// CreateJoinToken creates a join token.
func (a *API) CreateJoinToken(ctx context.Context, req *pb.CreateJoinTokenRequest) (*pb.CreateJoinTokenResponse, error) {
	if !a.cfg.Caller(ctx).managesAnyPool(a.cfg.Store.View()) {
		return nil, errNotOwnPool
	}
	t := ci.JoinToken{
		ID: ci.TokenID(id.New()), Role: ci.NodeRole(req.GetRole()), Uses: int(req.GetUses()),
		Pool: req.GetPool(), Tags: req.GetTags(), Note: strings.TrimSpace(req.GetNote()), Owner: a.cfg.Caller(ctx).owner(),
	}
	if t.Role == "" {
		t.Role = ci.NodeAgent
	}
	if t.Uses == 0 {
		t.Uses = 1
	}
	ttl := defaultJoinTTL
	if req.GetTtlSeconds() != 0 {
		var err error
		if ttl, err = durationInRange("ttl_seconds", req.GetTtlSeconds(), minJoinTTL, maxJoinTTL); err != nil {
			return nil, err
		}
	}
	if err := checkTags(t.Tags); err != nil {
		return nil, err
	}
	if err := a.cfg.Caller(ctx).checkJoinToken(a.cfg.Store.View(), &t); err != nil {
		return nil, err
	}
	secret := pki.NewJoinToken(pki.Role(t.Role), a.cfg.Joins.Pin())
	t.Hash = secret.Hash()
	if err := a.propose(ctx, "", &state.CreateJoinToken{Token: t, TTL: ttl}); err != nil {
		return nil, err
	}
	created := a.cfg.Store.View().JoinToken(t.ID)
	if created == nil {
		return nil, ci.Errorf(ci.Conflict, "join token %s was revoked as soon as it was created", t.ID)
	}
	res := &pb.CreateJoinTokenResponse{
		JoinToken: a.joinTokenMessage(created), Secret: secret.String(), Addresses: a.cfg.Joins.NodePorts(),
	}
	url, sum, err := a.cfg.Joins.InstallScript()
	if err != nil { // the token is still valid
		a.cfg.Log.WarnContext(ctx, "cannot add an install command to a join token", "error", err)
		return res, nil
	}
	res.Install = &pb.InstallScript{Url: url, Sha256: sum}
	return res, nil
}

func checkTags(tags map[string]string) error {
	if len(tags) > maxTags {
		return ci.FieldErrorf(ci.Invalid, "tags", "%d tags are too many, the limit is %d", len(tags), maxTags)
	}
	for k, v := range tags {
		if k == "" || len(k) > maxLabel || len(v) > maxLabel {
			return ci.FieldErrorf(ci.Invalid, "tags", "cannot use the tag %.40q: the key must not be empty, and key and value are limited to %d bytes", k, maxLabel)
		}
	}
	return nil
}

// ListJoinTokens lists join tokens.
func (a *API) ListJoinTokens(ctx context.Context, _ *pb.ListJoinTokensRequest) (*pb.ListJoinTokensResponse, error) {
	v, who, res := a.cfg.Store.View(), a.cfg.Caller(ctx), &pb.ListJoinTokensResponse{}
	if !who.managesAnyPool(v) {
		return nil, errNotOwnPool
	}
	for _, t := range v.JoinTokens() {
		if who.managesPool(v, t.Pool) {
			res.JoinTokens = append(res.JoinTokens, a.joinTokenMessage(t))
		}
	}
	return res, nil
}

// RevokeJoinToken revokes a join token. Nodes that joined with it keep their access.
func (a *API) RevokeJoinToken(ctx context.Context, req *pb.RevokeJoinTokenRequest) (*pb.RevokeJoinTokenResponse, error) {
	id := ci.TokenID(strings.ToLower(req.GetJoinToken()))
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	if !who.managesAnyPool(v) {
		return nil, errNotOwnPool
	}
	if t := v.JoinToken(id); t == nil || !who.managesPool(v, t.Pool) {
		return nil, ci.FieldErrorf(ci.NotFound, "join_token", "there is no join token %q; `slipway agent token ls` lists their ids", req.GetJoinToken())
	}
	return &pb.RevokeJoinTokenResponse{}, a.propose(ctx, "", &state.RevokeJoinToken{ID: id})
}

// RemoveAgent permanently removes an agent and revokes its access. An agent that joined but never connected must be
// named by its ID.
func (a *API) RemoveAgent(ctx context.Context, req *pb.RemoveAgentRequest) (*pb.RemoveAgentResponse, error) {
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	if !who.managesAnyPool(v) {
		return nil, errNotOwnPool
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	var m *pb.Agent
	nodeID := strings.ToLower(req.GetAgent())
	if n := v.Node(nodeID); n == nil || n.Role != ci.NodeAgent || v.Agent(ci.AgentID(nodeID)) != nil || !who.managesPool(v, n.Pool) {
		ag, err := findAgent(v, who, req.GetAgent())
		if err != nil {
			return nil, err
		}
		if !who.managesPool(v, ag.Pool) {
			return nil, errNotOwnPool
		}
		m, nodeID = agentMessage(v, who, ag), string(ag.ID)
	} else {
		m = &pb.Agent{Id: n.ID, Name: n.Name, Pool: n.Pool, State: string(ci.AgentGone)}
	}
	if err := a.propose(ctx, "", &state.RemoveNode{ID: nodeID, Role: ci.NodeAgent, Note: note}); err != nil {
		return nil, err
	}
	return &pb.RemoveAgentResponse{Agent: m}, nil
}

func (a *API) joinTokenMessage(t *ci.JoinToken) *pb.JoinToken {
	now := a.cfg.Now()
	m := wire.JoinToken(t, now)
	m.Expired = expiry.JoinToken(t, now, time.Now())
	return m
}
