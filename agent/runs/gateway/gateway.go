// Package gateway serves the step endpoints: the S3 endpoint, the step API and the Docker sockets. It runs as
// a separate process, so that connections survive an agent restart. See DESIGN.md.
package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/hex"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/agent/runs/gateway/stepapi"
	"github.com/slipway-ci/slipway/agent/runs/toolserver"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// Protocol is the version of Control's wire format. Any change other than a new field requires a new version.
const Protocol = 1

// Control is the protocol between an agent and its gateway. Server implements it in-process, and Client over
// the control socket.
type Control interface {
	Hello(ctx context.Context) (Hello, error)
	// Configure sets the upstreams and returns the S3 endpoint's address for each executor. An address is
	// empty if its host is not local. An unchanged host keeps its listener.
	Configure(ctx context.Context, s Setup) (map[string]string, error)
	// Open opens an attempt's endpoints. Endpoints that are already open are kept, and their credentials are
	// replaced.
	Open(ctx context.Context, a Attempt) (Opened, error)
	// Close closes an attempt's endpoints and their connections. An unknown attempt is not an error.
	Close(ctx context.Context, attempt ci.AttemptID) error
	// Keep closes the endpoints of all other attempts, including those left by earlier gateway processes.
	Keep(ctx context.Context, attempts []ci.AttemptID) error
	// Puts returns the reports that an attempt has uploaded since Open, by name. The values are as in
	// Hint.Body.
	Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error)
	// Images returns the images that each attempt created or used through its Docker socket. An entry is nil
	// if it may be incomplete because another gateway served the attempt before.
	Images(ctx context.Context) (map[ci.AttemptID]dockerproxy.Images, error)
	// EngineLost reports whether this gateway saw the Docker engine fail during one of the attempt's
	// requests, or an earlier gateway has just died while serving the attempt.
	EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error)
	// Hints waits for reports uploaded after since. On timeout it returns no hints and no error.
	Hints(ctx context.Context, since Mark) (Hints, error)
	// Stop stops the gateway. It returns a ci.Conflict error if any attempt is open.
	Stop(ctx context.Context) error

	// namedImages returns Proxy.NamedImages for each attempt that has a socket to the host's engine.
	namedImages(ctx context.Context) ([]dockerproxy.Images, error)
	// finishToolCaches returns nil while the attempt's uploads continue.
	finishToolCaches(ctx context.Context, req finishRequest) (*toolserver.Result, error)
}

// Hello identifies a gateway.
type Hello struct {
	Protocol int            `json:"protocol"`
	Build    string         `json:"build"`
	PID      int            `json:"pid"`
	Attempts []ci.AttemptID `json:"attempts"` // attempts with open endpoints
}

// Setup configures the gateway's upstreams and listeners. It contains secrets and is kept only in memory.
type Setup struct {
	Bucket objectstore.Config `json:"bucket"`
	Engine string             `json:"engine"` // address of the Docker engine; empty for the default
	// Hosts maps each executor to the address, without a port, at which its steps reach the S3 endpoint.
	Hosts map[string]string `json:"hosts"`
	// Env holds the agent's AWS_ variables, for a bucket without keys. The gateway's own environment may come
	// from an earlier agent.
	Env map[string]string `json:"env"`
}

// Attempt specifies the endpoints to open for an attempt. The step API is always opened.
type Attempt struct {
	Executor string        `json:"executor"`
	API      stepapi.Grant `json:"api"`
	S3       *S3           `json:"s3,omitempty"`
	Docker   *Docker       `json:"docker,omitempty"`

	ToolCaches *ToolCaches `json:"tool_caches,omitempty"`
}

// ID returns the attempt's ID.
func (a Attempt) ID() ci.AttemptID { return a.API.Step.Attempt }

// S3 lets an attempt use one prefix of the bucket.
type S3 struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Bucket    string `json:"bucket"`
	Prefix    string `json:"prefix"`
}

// Docker asks for a socket to an engine.
type Docker struct {
	Labels map[string]string `json:"labels"`           // added to everything created through the socket
	Cgroup string            `json:"cgroup,omitempty"` // parent of all containers; empty: the engine's default
	Lease  string            `json:"lease,omitempty"`  // directory of the step's lease; its expiry stops the step's containers

	// Engine is the address of a private engine, which Private describes. Both are empty for the host's.
	Engine  string               `json:"engine,omitempty"`
	Private *dockerproxy.Private `json:"private,omitempty"`
	// Paths translates the sources of bind mounts.
	Paths *dockerproxy.Paths `json:"paths,omitempty"`
	// Names locates what image names mean to the step.
	Names *dockerproxy.Names `json:"names,omitempty"`
	// Job is set for a GitHub Actions job on the host's engine.
	Job *dockerproxy.Job `json:"job,omitempty"`
	// Debug is set for a debug run, whose changes to the host's images are undone when it closes.
	Debug bool `json:"debug,omitempty"`
	// Try is set for a step of `slipway try`. Those changes are undone too, and it cannot reach the host's other objects.
	Try bool `json:"try,omitempty"`
}

// Opened holds the locations of an attempt's endpoints.
type Opened struct {
	Folder   string `json:"folder"`             // directory that holds api.sock
	Endpoint string `json:"endpoint,omitempty"` // URL of the S3 endpoint; empty where the step cannot reach one
	Docker   string `json:"docker,omitempty"`   // path of the Docker socket
	// Private confirms that the socket leads to a private engine. An agent of 0.8.0 requires it.
	Private bool `json:"private,omitempty"`
}

// Mark is a cursor into a gateway's hints. The zero value is the beginning.
type Mark struct {
	Epoch string `json:"epoch"` // identifies the gateway process
	Seq   uint64 `json:"seq"`
}

// Hint notifies the agent of a report that an attempt uploaded through the S3 endpoint.
type Hint struct {
	Attempt ci.AttemptID `json:"attempt"`
	Name    string       `json:"name"`
	// Body is the report's content. It is nil if the report was too large, or was a multipart upload or a copy.
	// The report must then be read from the store.
	Body []byte `json:"body"`
}

// Hints is a page of hints in upload order, with the cursor for the next page.
type Hints struct {
	New  []Hint `json:"new"`
	Mark Mark   `json:"mark"`
}

// shortHash returns an 8-character name for text. Socket paths are limited to 108 bytes.
func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}
