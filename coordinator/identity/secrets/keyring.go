package secrets

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// peerTimeout bounds one call to another coordinator.
const peerTimeout = 2 * time.Second

// keyring is the cluster's wrapping keys: the local file, completed from the
// other coordinators.
type keyring struct {
	file keyFile
	// interim also has the keys that were created while others were missing. Restoring file from a backup would lose them.
	interim   keyFile
	peers     func() []string
	transport http.RoundTripper
	log       *slog.Logger
}

// get returns a key. One that is not here is fetched from a peer and saved.
func (k *keyring) get(ctx context.Context, id string) ([]byte, error) {
	key, err := k.file.get(id)
	if key != nil || err != nil {
		return key, err
	}
	key, err = k.interim.get(id)
	if err != nil {
		return nil, err
	}
	if key != nil {
		return key, k.file.add(key)
	}
	var mu sync.Mutex
	k.eachPeer(ctx, func(ctx context.Context, peer slipwayv1connect.KeyringServiceClient) error {
		res, err := peer.GetWrappingKey(ctx, &pb.GetWrappingKeyRequest{Id: id})
		if err == nil && wrappingKeyID(res.GetKey()) == id {
			mu.Lock()
			defer mu.Unlock()
			key = res.GetKey()
		}
		return err
	})
	if key == nil {
		return nil, ci.Errorf(ci.Unavailable,
			"no reachable coordinator has the wrapping key %s; restore %s from its backup, or set the secret again", id, k.file.path)
	}
	if err := k.file.add(key); err != nil {
		return nil, err
	}
	return key, nil
}

// create returns a new key once a majority of the coordinators has it on disk,
// so that it survives whatever the Raft log survives.
func (k *keyring) create(ctx context.Context) ([]byte, error) {
	key := randomKey()
	if err := k.file.add(key); err != nil {
		return nil, err
	}
	asked, failed := k.eachPeer(ctx, func(ctx context.Context, peer slipwayv1connect.KeyringServiceClient) error {
		_, err := peer.PutWrappingKey(ctx, &pb.PutWrappingKeyRequest{Key: key})
		return err
	})
	if members := asked + 1; members-len(failed) <= members/2 {
		return nil, ci.Errorf(ci.Unavailable, "cannot store a new wrapping key on a majority of the coordinators: %w", errors.Join(failed...))
	}
	k.log.InfoContext(ctx, "created a wrapping key for secrets; back up the key file", "key", wrappingKeyID(key), "file", k.file.path)
	return key, nil
}

// eachPeer calls all peers concurrently, and returns their number and errors.
func (k *keyring) eachPeer(ctx context.Context, call func(context.Context, slipwayv1connect.KeyringServiceClient) error) (asked int, failed []error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls sync.WaitGroup
	peers := k.peers()
	for _, peer := range peers {
		calls.Go(func() {
			client := slipwayv1connect.NewKeyringServiceClient(&http.Client{Transport: k.transport}, "https://"+peer, connect.WithInterceptors(wire.ClientErrors()))
			if err := call(ctx, client); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, fmt.Errorf("coordinator %s: %w", peer, err))
			}
		})
	}
	calls.Wait()
	return len(peers), failed
}

// PeerHandler serves KeyringService. The caller must admit coordinators only.
func (v *Vault) PeerHandler() (path string, handler http.Handler) {
	return slipwayv1connect.NewKeyringServiceHandler(keyringService{&v.keyring.file}, wire.HandlerOptions(v.cfg.Log)...)
}

type keyringService struct{ file *keyFile }

func (s keyringService) GetWrappingKey(_ context.Context, req *pb.GetWrappingKeyRequest) (*pb.GetWrappingKeyResponse, error) {
	key, err := s.file.get(req.GetId())
	if err == nil && key == nil {
		err = ci.Errorf(ci.NotFound, "this coordinator does not have the wrapping key %q", req.GetId())
	}
	return &pb.GetWrappingKeyResponse{Key: key}, err
}

func (s keyringService) PutWrappingKey(_ context.Context, req *pb.PutWrappingKeyRequest) (*pb.PutWrappingKeyResponse, error) {
	return &pb.PutWrappingKeyResponse{}, s.file.add(req.GetKey())
}
