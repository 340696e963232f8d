package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Together, these stay below the 30 seconds that clients wait for a slow call.
const (
	// reportTimeout is how long a node may take to collect and send its report.
	reportTimeout = diagnostics.PartTimeout + 3*time.Second
	// reconnectTimeout is how long an agent may be absent while there is no leader. No heartbeat is acknowledged then,
	// so each agent keeps leaving its coordinator and trying the others.
	reconnectTimeout = 15 * time.Second
	reconnectPoll    = 250 * time.Millisecond
)

// maxReport is the most bytes of another coordinator's report.
const maxReport = 16 << 20

// diagnosticsService serves DiagnosticsService to administrators, and on the node port to holders of the cluster secret.
type diagnosticsService struct{ a *API }

// GetDiagnosticsIndex lists the nodes, the most useful first, because a bundle may have no space or time for all.
func (s diagnosticsService) GetDiagnosticsIndex(ctx context.Context, _ *pb.GetDiagnosticsIndexRequest) (*pb.GetDiagnosticsIndexResponse, error) {
	status := s.a.cfg.Coordinators.Status(ctx)
	self := s.a.cfg.Info.Node
	res := &pb.GetDiagnosticsIndexResponse{
		Cluster: status.GetCluster(), Leader: status.GetLeader(), AnsweredBy: self,
		Nodes: []*pb.DiagnosticsNode{{Id: self, Role: string(ci.NodeCoordinator)}}, // it may not be a member yet
	}
	for _, m := range slices.Concat(status.GetMembers(), status.GetDropped()) {
		if m.GetNode() != self {
			res.Nodes = append(res.Nodes, &pb.DiagnosticsNode{Id: m.GetNode(), Role: string(ci.NodeCoordinator)})
		}
	}
	agents := slices.DeleteFunc(s.a.cfg.Store.View().Agents(), func(a *ci.Agent) bool { return a.State == ci.AgentGone })
	slices.SortFunc(agents, func(a, b *ci.Agent) int { return cmp.Or(reportRank(a)-reportRank(b), cmp.Compare(a.Name, b.Name)) })
	for _, a := range agents {
		res.Nodes = append(res.Nodes, &pb.DiagnosticsNode{Id: string(a.ID), Role: string(ci.NodeAgent), Name: a.Name})
	}
	return res, nil
}

func reportRank(a *ci.Agent) int {
	switch {
	case a.State == ci.AgentSilent:
		return 2
	case a.Refuses == "" && a.Withdrawal == nil:
		return 1
	default:
		return 0
	}
}

// GetNodeDiagnostics returns this coordinator's report, or asks the node for its own.
func (s diagnosticsService) GetNodeDiagnostics(ctx context.Context, req *pb.GetNodeDiagnosticsRequest) (*pb.GetNodeDiagnosticsResponse, error) {
	node := req.GetNode()
	var res *pb.GetNodeDiagnosticsResponse
	var err error
	switch {
	case node == s.a.cfg.Info.Node:
		res = reportMessage(s.a.cfg.Diagnostics.Collect(ctx, diagnostics.Sources{Status: s.status, Metrics: s.a.cfg.Metrics}))
	case s.a.cfg.Store.View().Agent(ci.AgentID(node)) != nil:
		res, err = s.askAgent(ctx, ci.AgentID(node))
	case id.Valid(node):
		res, err = s.askCoordinator(ctx, node)
	default:
		return nil, ci.FieldErrorf(ci.Invalid, "node", "%q is not the ID of a node", ci.Cut(node, maxName))
	}
	if err != nil {
		res = &pb.GetNodeDiagnosticsResponse{Problems: []string{s.a.cfg.Diagnostics.Redact(err.Error())}}
	}
	return res, nil
}

// status is what `slipway cluster status` would get from this coordinator. The members can disagree during a partition.
func (s diagnosticsService) status(ctx context.Context) (any, error) {
	cluster, err := clusterService(s).GetCluster(ctx, &pb.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	cluster.Warnings = withoutStepMessages(cluster.GetWarnings(), s.a.cfg.Store.View().Agents())
	encoded, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(cluster)
	if err != nil {
		return nil, err
	}
	status := map[string]any{"time": time.Now().UTC(), "cluster": json.RawMessage(encoded)}
	notReady := s.a.cfg.Ready()
	if notReady != nil {
		status["not_ready"] = notReady.Error()
	}
	return status, nil
}

// withoutStepMessages replaces the warnings about unhealthy hosts with ones that have only the cause.
func withoutStepMessages(warnings []string, agents []*ci.Agent) []string {
	warnings = slices.DeleteFunc(warnings, func(warning string) bool { return strings.Contains(warning, unhealthyPhrase) })
	for _, a := range agents {
		cause := a.HealthCause()
		if cause != "" && !a.Away() {
			warnings = append(warnings, "agent "+a.Name+unhealthyPhrase+cause)
		}
	}
	return warnings
}

func (s diagnosticsService) askCoordinator(ctx context.Context, node string) (*pb.GetNodeDiagnosticsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	peer := slipwayv1connect.NewDiagnosticsServiceClient(&http.Client{Transport: s.a.cfg.Cluster.Transport}, "https://"+node,
		connect.WithInterceptors(wire.ClientErrors()), connect.WithReadMaxBytes(maxReport))
	res, err := peer.GetNodeDiagnostics(ctx, &pb.GetNodeDiagnosticsRequest{Node: node})
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("the coordinator does not answer within %s", reportTimeout)
	}
	return res, err
}

func (s diagnosticsService) askAgent(ctx context.Context, agent ci.AgentID) (*pb.GetNodeDiagnosticsResponse, error) {
	for began := time.Now(); ; {
		report, err := orders.Diagnostics.Send(ctx, s.a.cfg.Orders, agent, orders.None{}, reportTimeout)
		if err == nil {
			return reportMessage(report), nil
		}
		_, _, noLeader := s.a.remoteLeader()
		if noLeader == nil || ci.KindOf(err) != ci.Unavailable {
			return nil, err
		}
		if time.Since(began) > reconnectTimeout || !retry.Pause(ctx, reconnectPoll) {
			return nil, fmt.Errorf("the agent has not answered through a reachable coordinator for %s: %w", reconnectTimeout, err)
		}
	}
}

func reportMessage(r diagnostics.Report) *pb.GetNodeDiagnosticsResponse {
	return &pb.GetNodeDiagnosticsResponse{
		Version: r.Version, Problems: r.Problems,
		Settings: r.Settings, Status: r.Status, Log: r.Log, Metrics: r.Metrics, Goroutines: r.Goroutines,
	}
}
