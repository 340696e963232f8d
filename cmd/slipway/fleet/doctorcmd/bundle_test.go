package doctorcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// reports answers GetNodeDiagnostics with a function.
type reports struct {
	slipwayv1connect.DiagnosticsServiceClient
	of func(ctx context.Context, node string) (*pb.GetNodeDiagnosticsResponse, error)
}

func (r reports) GetNodeDiagnostics(ctx context.Context, req *pb.GetNodeDiagnosticsRequest) (*pb.GetNodeDiagnosticsResponse, error) {
	return r.of(ctx, req.GetNode())
}

func indexOf(agents int) *pb.GetDiagnosticsIndexResponse {
	index := &pb.GetDiagnosticsIndexResponse{}
	for i := range agents {
		index.Nodes = append(index.Nodes, &pb.DiagnosticsNode{Id: fmt.Sprint(i), Role: "agent", Name: "../build"})
	}
	return index
}

func TestBundleEndsAtItsTimeLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		service := reports{of: func(ctx context.Context, node string) (*pb.GetNodeDiagnosticsResponse, error) {
			switch node {
			case "0":
				return &pb.GetNodeDiagnosticsResponse{Version: "v1"}, nil
			case "1":
				return nil, errors.New("no server answers at https://ada:hunter2@ci.example.com")
			}
			<-ctx.Done()
			return nil, ctx.Err()
		}}
		began := time.Now()
		var progress bytes.Buffer
		summary, err := collect(t.Context(), service, indexOf(100), io.Discard, &progress)
		if err != nil || time.Since(began) != bundleTimeout {
			t.Fatalf("%v after %s", err, time.Since(began))
		}
		got := fmt.Sprint(summary.Nodes[0].Directory, summary.Nodes[1].Problems, summary.Nodes[99].Problems)
		if got != "agents/___build-0[no server answers at https://ci.example.com] [the bundle has reached its time limit of 2m0s]" {
			t.Errorf("got %s", got)
		}
		if !strings.Contains(progress.String(), "2 of 100 nodes done\n") {
			t.Errorf("progress: %s", &progress)
		}
	})
}

func TestBundleEndsAtItsSizeLimit(t *testing.T) {
	t.Parallel()
	const logSize = 1 << 20
	log := id.Secret(logSize) // it does not compress below logSize
	service := reports{of: func(context.Context, string) (*pb.GetNodeDiagnosticsResponse, error) {
		return &pb.GetNodeDiagnosticsResponse{Version: "v1", Log: log}, nil
	}}
	var file bytes.Buffer
	summary, err := collect(t.Context(), service, indexOf(100), &file, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if file.Len() < maxBundle || file.Len() > maxBundle+2*logSize || summary.Bytes != int64(file.Len()) {
		t.Errorf("the bundle has %d bytes, and reports %d", file.Len(), summary.Bytes)
	}
	last := summary.Nodes[99]
	if last.Collected || fmt.Sprint(last.Problems) != "["+bundleFull+"]" {
		t.Errorf("the last node: %+v", last)
	}
}
