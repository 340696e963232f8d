// Package preflight is the protocol with which a host checks a cluster before it joins as a
// coordinator. A call needs a coordinator join token, changes no state and does not use up the token.
package preflight

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// Path is where the join protocol of the node port serves the call.
const Path = "/preflight"

const (
	dialTimeout = 10 * time.Second
	callTimeout = 30 * time.Second
	maxResponse = 1 << 20
)

// Request asks a coordinator to describe its cluster.
type Request struct {
	Token string `json:"token"`
	// CSR is the key of an interrupted join, for which a used-up token is still accepted.
	CSR []byte `json:"csr,omitempty"`
	// Probe, if set, asks the coordinator to connect back to the host.
	Probe *Probe `json:"probe,omitempty"`
}

// Response has what a new coordinator needs to check its bucket and its network.
type Response struct {
	Cluster string     `json:"cluster"`
	Store   join.Store `json:"store"`
	// Settings are those that all coordinators share, by configuration key.
	Settings       map[string]json.RawMessage `json:"settings,omitempty"`
	Coordinators   []Coordinator              `json:"coordinators"`
	GossipKey      []byte                     `json:"gossip_key"`
	OtherGossipKey []byte                     `json:"other_gossip_key,omitempty"`
	// Unreachable describes each TCP port of the probe that the coordinator could not reach.
	Unreachable []string `json:"unreachable,omitempty"`
}

// Coordinator has the addresses of a running coordinator.
type Coordinator struct {
	Node   string `json:"node"`
	Gossip string `json:"gossip"`
}

type failure struct {
	Message string `json:"message"`
}

// WriteError responds with err. The caller sees it as ci.Unavailable or ci.Forbidden.
func WriteError(w http.ResponseWriter, err error) {
	status := http.StatusForbidden
	if ci.KindOf(err) == ci.Unavailable {
		status = http.StatusServiceUnavailable
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(failure{Message: err.Error()}) // the client may be gone
}

// Call sends a request to the node port at address, which must present the CA that pin names.
// After ci.Unavailable, a later call may succeed.
func Call(ctx context.Context, address, pin string, req Request) (*Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: pki.Pin(pin), NetDialer: &net.Dialer{Timeout: dialTimeout}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "%s is not the node port of a coordinator of the token's cluster: %w", address, err)
	}
	defer conn.Close()
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+address+Path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	transport := httptransport.New(&http.Transport{
		DisableKeepAlives: true,
		DialTLSContext:    func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	})
	res, err := transport.RoundTrip(post)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "the coordinator at %s did not respond: %w", address, err)
	}
	defer res.Body.Close()
	return decode(address, res)
}

func decode(address string, res *http.Response) (*Response, error) {
	decoder := json.NewDecoder(io.LimitReader(res.Body, maxResponse))
	if res.StatusCode == http.StatusOK {
		var out Response
		err := decoder.Decode(&out)
		if err != nil {
			return nil, ci.Errorf(ci.Unavailable, "cannot read the response of the coordinator at %s: %w", address, err)
		}
		return &out, nil
	}
	if res.StatusCode == http.StatusNotFound {
		return nil, ci.Errorf(ci.Unsupported, "the coordinator at %s is older than this binary: upgrade the cluster first", address)
	}
	why := failure{Message: res.Status}
	_ = decoder.Decode(&why) // the status is the fallback
	if res.StatusCode == http.StatusForbidden {
		return nil, ci.Errorf(ci.Forbidden, "%s", why.Message)
	}
	return nil, ci.Errorf(ci.Unavailable, "the coordinator at %s is unavailable: %s", address, why.Message)
}
