package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/slipway-ci/slipway/coordinator/state"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Scopes of idempotency keys. The calls of one scope find their earlier work in the same place.
const (
	keysOfPromotions = "promotions"
	keysOfRestarts   = "restarts"
	keysOfJobs       = "jobs"
	keysOfData       = "data"
	keysOfSessions   = "sessions"
	keysOfAgents     = "agents"
)

// keyedCall is a call whose request has an idempotency key.
type keyedCall struct {
	key, digest string
	claim       *state.ClaimKey // set by claimKey
}

type keyedCallKey struct{}

type keyedRequest interface {
	proto.Message
	GetIdempotencyKey() string
}

// trackKeys hashes a keyed request for requestDigest and claimKey. It frees the claimed key of a refused call, so
// that the corrected request can use it.
func (a *API) trackKeys(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		msg, keyed := req.Any().(keyedRequest)
		if !keyed || msg.GetIdempotencyKey() == "" {
			return next(ctx, req)
		}
		digest, err := digestOf(req.Spec().Procedure, msg)
		if err != nil {
			return nil, err
		}
		call := &keyedCall{key: msg.GetIdempotencyKey(), digest: digest}
		res, err := next(context.WithValue(ctx, keyedCallKey{}, call), req)
		if call.claim != nil && isRefusal(err) {
			release := *call.claim
			release.Release = true
			_ = a.propose(ctx, "", &release) // otherwise the key stays bound to this request
		}
		return res, err
	}
}

// isRefusal reports whether a call failed with a known outcome.
func isRefusal(err error) bool {
	return err != nil && !slices.Contains([]ci.Kind{ci.Unavailable, ci.Canceled, ci.Internal}, ci.KindOf(err))
}

// digestOf hashes a request. It omits the login in a repository's URL and the secrets of a try, which a digest must not help to guess.
func digestOf(procedure string, msg proto.Message) (string, error) {
	source, hasRepo := msg.(interface{ GetRepo() string })
	if hasRepo {
		repo, login := ci.SplitRepoLogin(source.GetRepo())
		if login != "" {
			msg = proto.Clone(msg)
			fields := msg.ProtoReflect()
			fields.Set(fields.Descriptor().Fields().ByName("repo"), protoreflect.ValueOfString(repo))
		}
	}
	try, isTry := msg.(*pb.StartTryRequest)
	if isTry {
		try = proto.CloneOf(try)
		try.SecretValues, msg = nil, try
	}
	data, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend([]byte(procedure+"\x00"), msg)
	if err != nil {
		return "", ci.Errorf(ci.Invalid, "cannot encode the request: %w", err)
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:12]), nil
}

// requestDigest returns the hash of the call's request, or "" if that has no idempotency key.
func requestDigest(ctx context.Context) string {
	call, keyed := ctx.Value(keyedCallKey{}).(*keyedCall)
	if !keyed {
		return ""
	}
	return call.digest
}

// claimKey refuses a call whose idempotency key was used for a different request. A handler calls it once the
// caller is authorized, unless its op compares requests through Command.Key.
func (a *API) claimKey(ctx context.Context, tenant ci.TenantID, scope string) error {
	call, keyed := ctx.Value(keyedCallKey{}).(*keyedCall)
	if !keyed || call.claim != nil {
		return nil
	}
	claim := &state.ClaimKey{Tenant: tenant, Scope: scope, Key: call.key, Digest: call.digest, Call: id.New()}
	err := a.propose(ctx, "", claim)
	if err == nil {
		call.claim = claim
	}
	return err
}

// claimOwnKey is claimKey for calls in which each caller has keys of its own.
func (a *API) claimOwnKey(ctx context.Context, scope string) error {
	who := a.cfg.Caller(ctx)
	return a.claimKey(ctx, who.Tenant, scope+" "+who.Actor.String())
}
