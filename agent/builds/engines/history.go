package engines

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/agent/builds/buildkitpb"
	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/grpcclient"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// From Docker 23 on, BuildKit keeps a record of each build, with its unmasked output. A later step could read a secret
// there. With the containerd store, a record also keeps its image's layers on the disk.
const (
	listHistoryMethod   = "/moby.buildkit.v1.Control/ListenBuildHistory"
	updateHistoryMethod = "/moby.buildkit.v1.Control/UpdateBuildHistory"

	// maxListedBytes bounds the references of one listing. A tenant controls what its engine answers.
	maxListedBytes = 1 << 20
)

// forgetBuilds deletes the records of earlier attempts' builds, unless that is done. The caller holds k.changing.
func (k *keeper) forgetBuilds(ctx context.Context) error {
	if k.historyEmpty || len(k.all()) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	err := deleteHistory(ctx, func(ctx context.Context) (net.Conn, error) { return dialBuildKit(ctx, k.cfg.Paths.docker()) })
	if err != nil {
		return fmt.Errorf("cannot delete the records of earlier builds: %w", err)
	}
	k.historyEmpty = true
	return nil
}

// forgetBuildsSoon keeps the deletion, which waits for a garbage collection, from delaying an attempt's outcome.
func (k *keeper) forgetBuildsSoon(life context.Context) {
	k.tasks.Go("build history", func(context.Context) {
		k.changing.Lock()
		defer k.changing.Unlock()
		err := k.forgetBuilds(life)
		if err != nil {
			k.stop(err)
		}
	})
}

// deleteHistory repeats until it finds no record, because that of a canceled build cannot be deleted before the build has ended.
func deleteHistory(ctx context.Context, dial grpcclient.Dial) error {
	update := grpcclient.New[buildkitpb.UpdateBuildHistoryRequest, buildkitpb.UpdateBuildHistoryResponse](ctx, dial, updateHistoryMethod)
	for {
		refs, err := listHistory(ctx, dial)
		if grpcclient.HasStatus(err, connect.CodeUnimplemented) {
			return nil
		}
		if err != nil || len(refs) == 0 {
			return err
		}
		for _, ref := range refs {
			_, failure := update.CallUnary(ctx, connect.NewRequest(&buildkitpb.UpdateBuildHistoryRequest{Ref: ref, Delete: true}))
			err = errors.Join(err, failure)
		}
		if err != nil && !retry.Pause(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// listHistory returns the references of the records, or as many as fit into maxListedBytes.
func listHistory(ctx context.Context, dial grpcclient.Dial) (refs []string, _ error) {
	client := grpcclient.New[buildkitpb.BuildHistoryRequest, buildkitpb.BuildHistoryEvent](ctx, dial, listHistoryMethod)
	events, err := client.CallServerStream(ctx, connect.NewRequest(&buildkitpb.BuildHistoryRequest{EarlyExit: true}))
	if err != nil {
		return nil, err
	}
	defer events.Close()
	for size := 0; size < maxListedBytes && events.Receive(); {
		ref := events.Msg().GetRecord().GetRef()
		refs = append(refs, ref)
		size += len(ref) + 1 // an empty reference counts too
	}
	return refs, events.Err()
}

// dialBuildKit upgrades a connection to the engine, as Buildx does.
func dialBuildKit(ctx context.Context, socket string) (net.Conn, error) {
	const upgrade = "POST /grpc HTTP/1.1\r\nHost: engine\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n"
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	reader := bufio.NewReader(io.LimitReader(conn, 2*engineapi.MaxResponse))
	var res *http.Response
	_, err = io.WriteString(conn, upgrade)
	if err == nil {
		res, err = http.ReadResponse(reader, nil)
	}
	if err == nil && res.StatusCode == http.StatusNotFound {
		_ = conn.Close()
		return new(net.Dialer).DialContext(ctx, "unix", socket) // Docker 29 has deprecated the upgrade, and serves HTTP/2 directly
	}
	if err == nil && res.StatusCode != http.StatusSwitchingProtocols {
		err = errors.New("POST /grpc: " + res.Status)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return upgradedConn{conn, reader}, nil
}

// upgradedConn returns the bytes that were read ahead first.
type upgradedConn struct {
	net.Conn
	reader io.Reader
}

func (c upgradedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
