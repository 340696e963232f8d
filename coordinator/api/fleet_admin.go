package api

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/runs/cachetransfer"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/version"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// GetInfo describes the server and the caller.
func (a *API) GetInfo(ctx context.Context, _ *pb.GetInfoRequest) (*pb.GetInfoResponse, error) {
	v := a.cfg.Store.View()
	who := a.cfg.Caller(ctx)
	leader, _ := a.cfg.Leader()
	return &pb.GetInfoResponse{
		Version: version.Version, Cluster: v.Cluster().ID,
		User: who.Actor.Name, Role: string(who.Role), Tenant: string(who.Tenant),
		Leader: leader, Index: strconv.FormatUint(v.Index(), 10),
		Bucket: a.cfg.Root, S3Endpoint: a.cfg.Info.S3Endpoint, Registry: a.cfg.Info.Registry, Node: a.cfg.Info.Node, Members: a.cfg.Members(),
	}, nil
}

// ListAgents lists the agents that the caller's steps may run on.
func (a *API) ListAgents(ctx context.Context, _ *pb.ListAgentsRequest) (*pb.ListAgentsResponse, error) {
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	history := a.history.of(v)
	res := &pb.ListAgentsResponse{}
	for _, ag := range v.Agents() {
		if ag.Tenant == "" || who.sees(ag.Tenant) {
			res.Agents = append(res.Agents, history.describeAgent(v, who, ag))
		}
	}
	return res, nil
}

// GetAgent returns an agent by id or name.
func (a *API) GetAgent(ctx context.Context, req *pb.GetAgentRequest) (*pb.GetAgentResponse, error) {
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	ag, err := findAgent(v, who, req.GetAgent())
	if err != nil {
		return nil, err
	}
	res := &pb.GetAgentResponse{Agent: a.history.of(v).describeAgent(v, who, ag)}
	if ag.Drain != nil && res.GetAgent().GetRunning() == 0 {
		res.UploadingCaches = cachetransfer.HandOver(ctx, a.cfg.Orders, ag) != nil // the drain has started the uploads
	}
	return res, nil
}

// agentMessage renders an agent. It names only the attempts of tenants that the caller sees, but shows the total
// load.
func agentMessage(v *state.View, who Caller, ag *ci.Agent) *pb.Agent {
	refs := v.AttemptsOf(ag.ID)
	var names []string
	for _, ref := range refs {
		r := v.Run(ref.Run)
		at := r.Step(ref.Step).Attempt(ref.Attempt)
		if who.sees(r.Tenant) {
			names = append(names, fmt.Sprintf("%s/%s#%d", r.ID, ref.Step, at.Number))
		}
	}
	m := wire.Agent(ag, v.Load(ag.ID).Resources, names)
	m.Running = int32(len(refs))
	for _, s := range v.ServicesOn(ag.ID) {
		for i := range s.Instances {
			in := &s.Instances[i]
			switch {
			case in.Agent != ag.ID || in.Task || in.Want != service.WantRun:
			case s.Key.Resource() != "":
				m.Databases++
			default:
				m.Instances++
			}
		}
	}
	if m.GetHealth().GetSource() == "blame" && who.sees(ag.Withdrawal.Tenant) {
		m.Health.Detail = ag.Withdrawal.Detail
	}
	return m
}

const (
	defaultAudit = 100
	maxAudit     = 1000
)

// ListAudit lists changes by people and tokens, newest first.
func (a *API) ListAudit(ctx context.Context, req *pb.ListAuditRequest) (*pb.ListAuditResponse, error) {
	limit, err := bounded(req.GetLimit(), defaultAudit, maxAudit)
	if err != nil {
		return nil, err
	}
	before, err := auditKey(req.GetBefore())
	if err != nil {
		return nil, err
	}
	v, who := a.cfg.Store.View(), a.cfg.Caller(ctx)
	var run ci.RunID
	if req.GetRun() != "" {
		r, err := a.find(ctx, v, req.GetRun())
		if err != nil {
			return nil, err
		}
		run = r.ID
	}
	deleted := who.sees("") && state.TenantDeleted(v, ci.TenantID(req.GetTenant()))
	if req.GetTenant() != "" && !deleted {
		if _, err := a.tenant(ctx, req.GetTenant()); err != nil {
			return nil, err
		}
	}
	res := &pb.ListAuditResponse{}
	last, full := state.AuditKey{}, false
	add := func(k state.AuditKey, e *ci.AuditEntry) bool {
		if !who.sees(e.Tenant) || run != "" && e.Run != run || !auditMatches(req, e) {
			return true
		}
		if full = len(res.GetEntries()) == limit; full {
			return false
		}
		last = k
		res.Entries = append(res.Entries, wire.AuditEntry(e))
		return true
	}
	oldest := before
	v.AuditDesc(before, func(k state.AuditKey, e *ci.AuditEntry) bool {
		oldest = k
		return add(k, e)
	})
	if _, gone := v.AuditEntries(); !full && gone > 0 {
		if oldest == (state.AuditKey{}) {
			oldest = state.AuditKey{Index: v.Index() + 1}
		}
		rest, err := a.cfg.Archive.AuditDesc(ctx, v.Cluster().Epoch, oldest, add)
		switch {
		case err != nil && len(res.GetEntries()) == 0:
			return nil, err
		case err != nil:
			a.cfg.Log.WarnContext(ctx, "cannot list old audit entries", "error", err)
			full = true
		case rest != (state.AuditKey{}):
			last, full = rest, true
		}
	}
	if full {
		res.Next = fmt.Sprintf("%d.%d", last.Index, last.N)
	}
	return res, nil
}

// auditMatches applies the filters of a request that need no lookup.
func auditMatches(req *pb.ListAuditRequest, e *ci.AuditEntry) bool {
	return (req.GetTenant() == "" || string(e.Tenant) == req.GetTenant()) &&
		strings.HasPrefix(e.SHA, strings.ToLower(req.GetSha())) &&
		(req.GetActor() == "" || strings.Contains(strings.ToLower(e.Actor.String()), strings.ToLower(req.GetActor()))) &&
		(req.GetAction() == "" || e.Action == req.GetAction() || strings.HasPrefix(e.Action, req.GetAction()+".")) &&
		(req.GetSince() == nil || !e.At.Before(req.GetSince().AsTime())) &&
		(req.GetUntil() == nil || e.At.Before(req.GetUntil().AsTime()))
}

// auditKey parses the cursor of a page: index.n.
func auditKey(text string) (state.AuditKey, error) {
	if text == "" {
		return state.AuditKey{}, nil
	}
	index, n, ok := strings.Cut(text, ".")
	i, err := strconv.ParseUint(index, 10, 64)
	count, nerr := strconv.Atoi(n)
	if !ok || err != nil || nerr != nil || count < 0 {
		return state.AuditKey{}, ci.FieldErrorf(ci.Invalid, "before", "before %q is not the value of next in an earlier response", text)
	}
	return state.AuditKey{Index: i, N: count}, nil
}
