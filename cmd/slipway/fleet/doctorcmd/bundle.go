package doctorcmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/diagnostics"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// bundleTimeout limits the collection from all nodes.
	bundleTimeout = 2 * time.Minute
	// indexTimeout limits the first call. It allows a second try after a coordinator that hangs.
	indexTimeout     = 70 * time.Second
	concurrentNodes  = 16
	progressInterval = 2 * time.Second
)

// runBundle writes the bundle, also if some nodes are missing from it.
func runBundle(ctx context.Context, env *cli.Env, o options) error {
	service, err := diagnosticsClient(env, o.coordinator)
	if err != nil {
		return err
	}
	var written *bundleSummary
	err = localfile.Replace(o.bundle, 0o600, func(w io.Writer) error {
		index, err := fetchIndex(ctx, service, o.coordinator == "")
		if err != nil {
			return err
		}
		written, err = collect(ctx, service, index, w, env.Err)
		return err
	})
	if err != nil {
		return err
	}
	written.File = o.bundle
	return env.PrintValue(written, written.File, func() error { return printBundle(env, written) })
}

// diagnosticsClient calls the API, or with a configuration file that coordinator's node port. A coordinator that has
// started without a quorum cannot check tokens, but accepts a certificate from the cluster secret.
func diagnosticsClient(env *cli.Env, config string) (slipwayv1connect.DiagnosticsServiceClient, error) {
	if config == "" {
		return cli.Service(env, slipwayv1connect.NewDiagnosticsServiceClient)
	}
	settings, err := coordinatord.Load(config, nil)
	if err != nil {
		return nil, err
	}
	identity, err := memberIdentity(settings)
	if err != nil {
		return nil, fmt.Errorf("cannot read the coordinator's identity; run doctor as root on its host: %w", err)
	}
	transport := httptransport.New(&http.Transport{TLSClientConfig: identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoHTTP), ForceAttemptHTTP2: true})
	return slipwayv1connect.NewDiagnosticsServiceClient(&http.Client{Transport: transport}, "https://"+settings.NodeListen,
		connect.WithInterceptors(wire.ClientErrors())), nil
}

func fetchIndex(ctx context.Context, service slipwayv1connect.DiagnosticsServiceClient, byToken bool) (*pb.GetDiagnosticsIndexResponse, error) {
	limited, cancel := context.WithTimeout(ctx, indexTimeout)
	defer cancel()
	index, err := service.GetDiagnosticsIndex(limited, &pb.GetDiagnosticsIndexRequest{})
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		err = ci.Errorf(ci.Unavailable, "no coordinator answers within %s", indexTimeout)
	}
	if err != nil && byToken && ci.KindOf(err) == ci.Unavailable {
		return nil, fmt.Errorf("%w; on the host of a running coordinator, add --coordinator with its configuration file", err)
	}
	return index, err
}

// collect writes the reports of the index's nodes to w.
func collect(ctx context.Context, service slipwayv1connect.DiagnosticsServiceClient, index *pb.GetDiagnosticsIndexResponse, w, progress io.Writer) (*bundleSummary, error) {
	file := newBundleFile(w, index)
	total := len(index.GetNodes())
	fmt.Fprintf(progress, "collecting from %d nodes\n", total)
	ticker := lifecycle.NewTasks(ctx)
	defer func() { _ = ticker.Stop() }() // the task returns no error
	ticker.Go("progress", func(ctx context.Context) {
		_ = lifecycle.Every(ctx, progressInterval, func() { fmt.Fprintf(progress, "%d of %d nodes done\n", file.done(), total) })
	})

	limited, cancel := context.WithTimeout(ctx, bundleTimeout)
	defer cancel()
	group, limited := errgroup.WithContext(limited)
	group.SetLimit(concurrentNodes)
	for i, node := range index.GetNodes() {
		group.Go(func() error {
			if file.full() {
				return file.add(i, missing(bundleFull))
			}
			return file.add(i, fetchReport(limited, service, node.GetId()))
		})
	}
	err := group.Wait()
	if err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return file.close()
}

func fetchReport(ctx context.Context, service slipwayv1connect.DiagnosticsServiceClient, node string) *pb.GetNodeDiagnosticsResponse {
	report, err := service.GetNodeDiagnostics(ctx, &pb.GetNodeDiagnosticsRequest{Node: node})
	switch {
	case err == nil:
		return report
	case ctx.Err() != nil:
		return missing(fmt.Sprintf("the bundle has reached its time limit of %s", bundleTimeout))
	default:
		return missing(diagnostics.Redact(err.Error()))
	}
}

func missing(cause string) *pb.GetNodeDiagnosticsResponse {
	return &pb.GetNodeDiagnosticsResponse{Problems: []string{cause}}
}

// printBundle lists the nodes that are missing or incomplete.
func printBundle(env *cli.Env, b *bundleSummary) error {
	var rows [][]string
	collected := 0
	for _, node := range b.Nodes {
		state := "missing"
		if node.Collected {
			state = "incomplete"
			collected++
		}
		if len(node.Problems) > 0 {
			rows = append(rows, []string{node.label(), node.Role, state, render.OneLine(strings.Join(node.Problems, "; "))})
		}
	}
	fmt.Fprintf(env.Out, "wrote %s (%s) with %d of %d nodes\n", b.File, ci.Size(b.Bytes), collected, len(b.Nodes))
	if len(rows) == 0 {
		return nil
	}
	return render.Table(env.Out, []string{"NODE", "ROLE", "STATE", "CAUSE"}, rows)
}
