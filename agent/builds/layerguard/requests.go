package layerguard

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/agent/builds/containerdpb"
	"github.com/slipway-ci/slipway/agent/builds/grpcclient"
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

	// prefixSize is the size of the compression flag and the length that precede a gRPC message.
	prefixSize = 5
)

// request is a unary gRPC call.
type request struct {
	method, namespace string
	body              []byte
}

func isGuarded(method string) bool { return method == commitMethod || method == diffMethod }

// message returns the request's encoded message, once all of it has arrived.
func (r request) message() (encoded []byte, complete bool) {
	if len(r.body) < prefixSize {
		return nil, false
	}
	size := uint64(binary.BigEndian.Uint32(r.body[1:]))
	rest := r.body[prefixSize:]
	if uint64(len(rest)) < size {
		return nil, false
	}
	return rest[:size], true
}

// decode takes a complete request.
func (r request) decode(into proto.Message) error {
	if r.body[0] != 0 {
		return errors.New("the gRPC message is compressed")
	}
	encoded, _ := r.message()
	return proto.Unmarshal(encoded, into)
}

// guard prepares the snapshot of a complete request for its comparison.
func (r request) guard(ctx context.Context, socket string) error {
	mounts, err := r.mounts(ctx, socket)
	if err != nil {
		return err
	}
	for _, mount := range mounts {
		err = revealOverwrites(mount.GetOptions())
		if err != nil {
			return err
		}
	}
	return nil
}

// mounts returns those of the snapshot that is about to be compared or committed, or none if it needs no check.
func (r request) mounts(ctx context.Context, socket string) ([]*containerdpb.Mount, error) {
	if r.method == diffMethod {
		var diff containerdpb.DiffRequest
		err := r.decode(&diff)
		return diff.GetRight(), err
	}
	var commit containerdpb.CommitSnapshotRequest
	err := r.decode(&commit)
	if err != nil || strings.HasPrefix(commit.GetKey(), unpackKeyPrefix) {
		return nil, err
	}
	dial := func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", socket) }
	client := grpcclient.New[containerdpb.MountsRequest, containerdpb.MountsResponse](ctx, dial, mountsMethod)
	question := connect.NewRequest(&containerdpb.MountsRequest{Snapshotter: commit.GetSnapshotter(), Key: commit.GetKey()})
	question.Header().Set(namespaceHeader, r.namespace)
	answer, err := client.CallUnary(ctx, question)
	if grpcclient.HasStatus(err, connect.CodeNotFound) {
		return nil, nil // the commit fails too
	}
	if err != nil {
		return nil, fmt.Errorf("cannot get the mounts of snapshot %s: %w", commit.GetKey(), err)
	}
	return answer.Msg.GetMounts(), nil
}
