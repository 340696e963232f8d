package layerguard

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/grpccall"
)

// The parts of containerd's gRPC API that the guard uses. BuildKit compares a snapshot after its commit.
// `docker commit` and the classic builder ask containerd to compare an uncommitted one.
const (
	commitMethod    = "/containerd.services.snapshots.v1.Snapshots/Commit"
	mountsMethod    = "/containerd.services.snapshots.v1.Snapshots/Mounts"
	diffMethod      = "/containerd.services.diff.v1.Diff/Diff"
	namespaceHeader = "containerd-namespace"
	// unpackKeyPrefix starts the key of a snapshot that is filled from a layer, and so is never compared.
	unpackKeyPrefix = "extract-"

	snapshotterField  = 1 // of CommitSnapshotRequest and MountsRequest
	commitKeyField    = 3
	mountsKeyField    = 2
	mountsField       = 1 // of MountsResponse
	diffRightField    = 2
	mountOptionsField = 4
)

// request is a unary gRPC call.
type request struct {
	method, namespace string
	body              []byte
}

func isGuarded(method string) bool { return method == commitMethod || method == diffMethod }

// guard prepares the snapshot of a request for its comparison.
func (r request) guard(ctx context.Context, socket string) error {
	messages, err := grpccall.Messages(r.body)
	if err != nil || len(messages) == 0 {
		return err // containerd refuses a request without a message
	}
	mounts := messages[0][diffRightField]
	if r.method == commitMethod {
		mounts, err = r.mountsOf(ctx, socket, messages[0])
	}
	if err != nil {
		return err
	}
	for _, encoded := range mounts {
		mount, err := grpccall.Decode(encoded)
		if err == nil {
			err = revealOverwrites(mount[mountOptionsField])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mountsOf returns the encoded mounts of the snapshot that is about to be committed, or none if it needs no check.
func (r request) mountsOf(ctx context.Context, socket string, commit grpccall.Message) (mounts []string, _ error) {
	key := commit.Get(commitKeyField)
	if strings.HasPrefix(key, unpackKeyPrefix) {
		return nil, nil
	}
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", socket) }
	question := slices.Concat(grpccall.String(snapshotterField, commit.Get(snapshotterField)), grpccall.String(mountsKeyField, key))
	answers, err := grpccall.Call(ctx, dial, mountsMethod, http.Header{namespaceHeader: {r.namespace}}, question)
	if errors.Is(err, grpccall.ErrNotFound) {
		return nil, nil // the commit fails too
	}
	for _, answer := range answers {
		mounts = append(mounts, answer[mountsField]...)
	}
	return mounts, err
}
