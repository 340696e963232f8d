// Package jobendpoint describes the HTTP endpoint through which a GitHub Actions job reaches the
// cluster. The agent checks the job's token and forwards each request to a coordinator, which
// authorizes it by the live attempt.
package jobendpoint

import (
	"context"
	"net"
	"net/http"
	"time"
)

const (
	// Host is the loopback address in the runner's container, and the uplink in the containers of a private engine.
	// In those of the host's engine, it is the runner's container.
	Host = "job.slipway.internal"
	// Port is one that a job's own servers are unlikely to want.
	Port = "17079"
	// URL is the same in all containers of a job.
	URL = "http://" + Host + ":" + Port

	// SocketDir is where the runner's container has the directory with the endpoint's socket.
	SocketDir = "/.slipway/endpoint"
	// SocketName is the socket in that directory.
	SocketName = "job.sock"

	// RunActionsPath serves the run's own commit, in the form of an action.
	RunActionsPath = "/_slipway/run-actions"
	// IDTokenPath issues ID tokens.
	IDTokenPath = "/_slipway/id-token"
	// TokenParameter carries the token in URLs for clients that send no Authorization header.
	// GitHub's clients mask a query parameter of this name.
	TokenParameter = "sig"

	// RestartWait is how long a new connection waits for an agent that restarts.
	RestartWait = time.Minute
)

// CacheUseSuffix ends the name of an empty object in the bucket whose time is the last use of a job's cache.
const CacheUseSuffix = ".used"

// The form of a request between the agent and a coordinator.
const (
	// Prefix precedes the job's path.
	Prefix = "/job"
	// HeaderAttempt holds the attempt whose token the agent has verified.
	HeaderAttempt = "Slipway-Job-Attempt"
	// HeaderToken holds that token, for URLs that the coordinator returns.
	HeaderToken = "Slipway-Job-Token"
)

// Variables returns the environment through which GitHub's clients find the endpoint.
func Variables(token string, idToken bool) map[string]string {
	env := map[string]string{
		"ACTIONS_RUNTIME_TOKEN": token, "ACTIONS_RUNTIME_URL": URL + "/", "ACTIONS_RESULTS_URL": URL + "/",
		"ACTIONS_CACHE_URL": URL + "/", "ACTIONS_CACHE_SERVICE_V2": "true",
	}
	if idToken {
		// Clients append "&audience=", so the URL needs a query.
		env["ACTIONS_ID_TOKEN_REQUEST_URL"], env["ACTIONS_ID_TOKEN_REQUEST_TOKEN"] = URL+IDTokenPath+"?api-version=2.0", token
	}
	return env
}

// Client returns the runner's client. It sends every request to the endpoint, with the token.
func Client(token string) *http.Client { return ClientAt(SocketDir+"/"+SocketName, token) }

// ClientAt is Client for a socket at another path.
func ClientAt(socket, token string) *http.Client {
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, socket) }
	// An idle connection would not survive a restart of the agent.
	return &http.Client{Transport: bearer{token, &http.Transport{DialContext: connect, DisableKeepAlives: true}}}
}

type bearer struct {
	token string
	next  http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+b.token)
	return b.next.RoundTrip(r)
}
