package join

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// joinWithin bounds one try: a coordinator that follows waits for the leader.
const joinWithin = 30 * time.Second

// dialTimeout limits the connection and its handshake, so that the next coordinator is tried soon.
const dialTimeout = 10 * time.Second

// Ask is what a host says when it joins.
type Ask struct {
	Address string // host:port of any coordinator's node port
	Token   pki.JoinToken
	// Request is the node's new key. The same key and token may ask again when
	// an answer was lost, and that uses nothing up.
	Request *pki.Request
	Name    string // for people
	NodeID  string // of a coordinator, which has one on disk; agents leave it empty
}

// Join asks one coordinator once. It trusts the coordinator by the token's pin,
// and the kit only if it is for the very key that asked. A refusal is of kind
// Forbidden or Invalid; with Unavailable another try, or coordinator, may do.
func Join(ctx context.Context, ask Ask) (*Kit, error) {
	var res *pb.JoinResponse
	err := callOnce(ctx, pki.Pin(ask.Token.Pin), func(ctx context.Context, hc *http.Client) (err error) {
		client := slipwayv1connect.NewJoinServiceClient(hc, "https://"+ask.Address, connect.WithInterceptors(wire.ClientErrors()))
		res, err = client.Join(ctx, &pb.JoinRequest{
			Token: ask.Token.String(), Csr: ask.Request.CSR(), Role: string(ask.Token.Role), Name: ask.Name, NodeId: ask.NodeID,
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	kit, err := FromMessage(res.GetKit(), ask.Request)
	if err != nil {
		return nil, err
	}
	if kit.Role != ask.Token.Role {
		return nil, ci.Errorf(ci.Invalid, "asked to be a %s, but the node credentials are for a %s", ask.Token.Role, kit.Role)
	}
	return kit, nil
}

// callOnce runs call with a client that speaks pki.ProtoJoin.
func callOnce(ctx context.Context, config *tls.Config, call func(context.Context, *http.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	var dialErr atomic.Pointer[error] // with its kind, which does not come through the library
	tr := httptransport.New(&http.Transport{
		DisableKeepAlives: true,
		// The transport must not offer protocols of its own.
		DialTLSContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			d := tls.Dialer{Config: config, NetDialer: &net.Dialer{Timeout: dialTimeout}}
			conn, err := d.DialContext(ctx, network, addr)
			if err != nil {
				failure := ci.Errorf(kindOf(err), "cannot join at %s: %w%s", addr, err, portHint(err))
				dialErr.Store(&failure)
				return nil, failure
			}
			return conn, nil
		},
	})
	defer tr.CloseIdleConnections()
	err := call(ctx, &http.Client{Transport: tr})
	if failure := dialErr.Load(); failure != nil {
		return *failure
	}
	return err
}

// kindOf tells a coordinator that must not be trusted from one that is away.
func kindOf(err error) ci.Kind {
	if k := ci.KindOf(err); k != ci.Internal {
		return k
	}
	return ci.Unavailable
}

// portHint recognizes a server that speaks another protocol, which is usually the API.
func portHint(err error) string {
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	if plain || strings.Contains(err.Error(), "no application protocol") {
		return "; use a coordinator's node port (7071 by default), not the API's"
	}
	return ""
}
