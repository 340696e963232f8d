package api

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/fleet/binaries"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/fleet/program"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/version"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// defaultParallel is the share of agents that are upgraded concurrently.
const defaultParallel = "10%"

// UpgradeAgents starts a rolling upgrade of agents to the binary of this node, the leader, and to the
// supplied binaries for other platforms.
func (a *API) UpgradeAgents(ctx context.Context, req *pb.UpgradeAgentsRequest) (*pb.UpgradeAgentsResponse, error) {
	if to := req.GetVersion(); to != "" && to != version.Version {
		return nil, ci.FieldErrorf(ci.Conflict, "version", "cannot upgrade agents to %s: they get the leader's binary, which is %s; upgrade the coordinators first", to, version.Version)
	}
	agents, err := a.upgradable(ctx, req)
	if err != nil {
		return nil, err
	}
	limit, err := parallel(req.GetMaxParallel(), len(agents))
	if err != nil {
		return nil, err
	}
	sum, err := program.Sum()
	if err != nil {
		return nil, err
	}
	supplied, err := a.upgradeBinaries(ctx, req.GetBinaries())
	if err != nil {
		return nil, err
	}
	assignBinaries(a.cfg.Store.View(), agents, supplied)
	if err := a.claimKey(ctx, "", keysOfAgents); err != nil {
		return nil, err
	}
	u := ci.Upgrade{
		ID: id.New(), Version: version.Version, Program: sum, MaxParallel: limit, MaxFailures: int(req.GetMaxFailures()), Agents: agents,
		Binaries: supplied,
	}
	if u.MaxFailures == 0 {
		u.MaxFailures = 1
	}
	if err := a.propose(ctx, req.GetIdempotencyKey(), &state.StartUpgrade{Upgrade: u}); err != nil {
		return nil, err
	}
	return &pb.UpgradeAgentsResponse{Upgrade: wire.Upgrade(a.cfg.Store.View().Upgrade())}, nil
}

// upgradeBinaries imports uploaded binaries, and adds those that an earlier upgrade to this version has supplied.
func (a *API) upgradeBinaries(ctx context.Context, sums []string) (all []ci.Binary, _ error) {
	store := binaries.Store{Bucket: a.cfg.Binaries, Root: a.cfg.Root, View: a.cfg.Store.View}
	has := func(b ci.Binary) bool {
		return slices.ContainsFunc(all, func(other ci.Binary) bool { return other.Platform == b.Platform })
	}
	for _, sum := range sums {
		if !sha256Form.MatchString(sum) {
			return nil, ci.FieldErrorf(ci.Invalid, "binaries", "%.80q is not a sha256 in hex", sum)
		}
		b, err := store.Import(ctx, logpath.Source(a.cfg.Root, ci.DefaultTenant, sum), sum)
		if err != nil {
			return nil, err
		}
		if has(b) {
			return nil, ci.FieldErrorf(ci.Invalid, "binaries", "there are two binaries for %s", b.Platform)
		}
		all = append(all, b)
	}
	earlier := slices.DeleteFunc(store.Current(), has)
	return append(all, earlier...), nil
}

// assignBinaries gives each agent of another platform its binary, or the reason why it is skipped.
func assignBinaries(v *state.View, agents []ci.AgentUpgrade, supplied []ci.Binary) {
	for i := range agents {
		agent := v.Agent(agents[i].ID)
		if agent == nil || platform.Of(agent) == program.Platform {
			continue
		}
		own := platform.Of(agent)
		k := slices.IndexFunc(supplied, func(b ci.Binary) bool { return b.Platform == own })
		if k < 0 {
			agents[i].Reason = fmt.Sprintf("skipped: it is %s, and the leader's binary is for %s; supply one with --binary", own, program.Platform)
			continue
		}
		agents[i].Program = supplied[k].Program
	}
}

// upgradable returns the agents that a request selects.
func (a *API) upgradable(ctx context.Context, req *pb.UpgradeAgentsRequest) ([]ci.AgentUpgrade, error) {
	v := a.cfg.Store.View()
	all := v.Agents()
	if len(req.GetAgents()) > 0 {
		all = nil
		for _, name := range req.GetAgents() {
			ag, err := findAgent(v, a.cfg.Caller(ctx), name)
			if err != nil {
				return nil, err
			}
			all = append(all, ag)
		}
	}
	if p := req.GetPool(); p != "" && v.Pool(p) == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "pool", "there is no pool %q; `slipway pool ls` lists them", p)
	}
	var out []ci.AgentUpgrade
	seen := map[ci.AgentID]bool{}
	for _, ag := range all {
		pool := ag.Pool
		if pool == "" {
			pool = ci.DefaultPool
		}
		if ag.State == ci.AgentGone || seen[ag.ID] || req.GetPool() != "" && pool != req.GetPool() {
			continue
		}
		seen[ag.ID] = true
		out = append(out, ci.AgentUpgrade{ID: ag.ID, Name: ag.Name, From: ag.Version})
	}
	return out, nil
}

// parallel parses max_parallel, a count or a percentage of n agents.
func parallel(text string, n int) (int, error) {
	if text == "" {
		text = defaultParallel
	}
	number, share := strings.CutSuffix(text, "%")
	limit, err := strconv.Atoi(number)
	if err != nil || limit < 1 || share && limit > 100 {
		return 0, ci.FieldErrorf(ci.Invalid, "max_parallel", "cannot upgrade %q agents concurrently: use a number such as 5, or a percentage such as 10%%", text)
	}
	if share {
		limit = max(1, n*limit/100)
	}
	return limit, nil
}

// GetUpgrade returns the last upgrade.
func (a *API) GetUpgrade(context.Context, *pb.GetUpgradeRequest) (*pb.GetUpgradeResponse, error) {
	u := a.cfg.Store.View().Upgrade()
	if u == nil {
		return nil, ci.Errorf(ci.NotFound, "no agents were upgraded by this cluster yet")
	}
	return &pb.GetUpgradeResponse{Upgrade: wire.Upgrade(u)}, nil
}

// CancelUpgrade keeps an upgrade from starting on more agents.
func (a *API) CancelUpgrade(ctx context.Context, req *pb.CancelUpgradeRequest) (*pb.CancelUpgradeResponse, error) {
	u := a.cfg.Store.View().Upgrade()
	if u == nil || u.State != ci.UpgradeRunning {
		return nil, ci.Errorf(ci.Conflict, "cannot cancel: no upgrade is under way")
	}
	if err := a.claimKey(ctx, "", keysOfAgents); err != nil {
		return nil, err
	}
	if err := a.propose(ctx, req.GetIdempotencyKey(), &state.CancelUpgrade{Upgrade: u.ID}); err != nil {
		return nil, err
	}
	return &pb.CancelUpgradeResponse{Upgrade: wire.Upgrade(a.cfg.Store.View().Upgrade())}, nil
}
