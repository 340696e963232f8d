// Package gateway owns the sockets that steps hold: their S3 endpoint, the step
// API and the Docker sockets. As a process of its own it outlives the agent, so
// that what goes through them does too. DESIGN.md has the reasons.
package gateway

import (
	"context"
	"crypto/sha256"
	"encoding/hex"

	"github.com/slipway-ci/slipway/agent/gateway/dockerproxy"
	"github.com/slipway-ci/slipway/agent/gateway/stepapi"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/objectstore"
)

// Protocol is the version of Control's form on the wire. Fields may be added to
// it; whatever else changes needs another number.
const Protocol = 1

// Control is what an agent asks of its gateway: of a Server in its own process, or
// through a Client. It is wide because it is one protocol with two ends.
type Control interface {
	Hello(ctx context.Context) (Hello, error)
	// Configure says what stands behind the doors, and returns the addresses of
	// the S3 endpoint by executor, empty where the host is none of this machine. A host that
	// is the same keeps its listener.
	Configure(ctx context.Context, s Setup) (map[string]string, error)
	// Open opens an attempt's doors. What is open already stays as it is; of
	// credentials the last ones count.
	Open(ctx context.Context, a Attempt) (Opened, error)
	// Close cuts all that goes through an attempt's doors. An unknown attempt is no error.
	Close(ctx context.Context, attempt ci.AttemptID) error
	// Keep closes the doors of every other attempt, those of earlier processes too.
	Keep(ctx context.Context, attempts []ci.AttemptID) error
	// Puts returns the reports that an attempt has put since its doors are open, by name,
	// with the body that a Hint has too.
	Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error)
	// Images says what the attempts with a Docker socket have made or used through it: nil
	// where it does not know all, since another gateway had the attempt before.
	Images(ctx context.Context) (map[ci.AttemptID]dockerproxy.Images, error)
	// EngineLost tells whether the Docker engine has gone away under a request of the attempt,
	// as far as this gateway has seen, or an earlier gateway has just died while it served the attempt.
	EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error)
	// Hints waits for reports put after since. None, after a while, is no error.
	Hints(ctx context.Context, since Mark) (Hints, error)
	// Stop ends a gateway without attempts; with some it is a ci.Conflict.
	Stop(ctx context.Context) error
}

// Hello is who a gateway is.
type Hello struct {
	Protocol int            `json:"protocol"`
	Build    string         `json:"build"`
	PID      int            `json:"pid"`
	Attempts []ci.AttemptID `json:"attempts"` // whose doors are open
}

// Setup is what stands behind the doors. It has secrets, and is kept in memory only.
type Setup struct {
	Bucket objectstore.Config `json:"bucket"`
	Engine string             `json:"engine"` // address of the Docker engine; empty: the usual one
	// Hosts are the addresses without port at which steps of each executor find
	// the S3 endpoint.
	Hosts map[string]string `json:"hosts"`
	// Env has the agent's AWS_ variables, for a bucket without keys: those that a
	// gateway was started with may be of an agent before this one.
	Env map[string]string `json:"env"`
}

// Attempt says which doors an attempt shall have. The step API is always one.
type Attempt struct {
	Executor string        `json:"executor"`
	API      stepapi.Grant `json:"api"`
	S3       *S3           `json:"s3,omitempty"`
	Docker   *Docker       `json:"docker,omitempty"`
}

// ID is the attempt's.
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
	Labels map[string]string `json:"labels"`           // of all that is made through it
	Cgroup string            `json:"cgroup,omitempty"` // parent of all containers; empty: the engine's default
	Lease  string            `json:"lease,omitempty"`  // folder of the step's lease, after which nothing made through the socket runs

	// Engine is the address of a private engine, which Private describes. Both are empty for the host's.
	Engine  string               `json:"engine,omitempty"`
	Private *dockerproxy.Private `json:"private,omitempty"`
	// Job is set for a GitHub Actions job on the host's engine.
	Job *dockerproxy.Job `json:"job,omitempty"`
}

// Opened is where an attempt's doors are.
type Opened struct {
	Folder   string `json:"folder"`             // holds api.sock
	Endpoint string `json:"endpoint,omitempty"` // URL of the S3 endpoint; empty where the step cannot reach one
	Docker   string `json:"docker,omitempty"`   // path of the Docker socket
	// Private confirms that the socket leads to a private engine. An older gateway would ignore the request.
	Private bool `json:"private,omitempty"`
}

// Mark is a place in a gateway's hints; the zero value is before all of them.
type Mark struct {
	Epoch string `json:"epoch"` // of one process
	Seq   uint64 `json:"seq"`
}

// Hint is a report that an attempt has put through the S3 endpoint.
type Hint struct {
	Attempt ci.AttemptID `json:"attempt"`
	Name    string       `json:"name"`
	// Body is the report itself. Only the store has one that is too long, that was put in
	// parts or as a copy, or that went through a gateway of an older build: it is nil.
	Body []byte `json:"body"`
}

// Hints are the first ones after a mark, in the order of their puts, and the next mark.
type Hints struct {
	New  []Hint `json:"new"`
	Mark Mark   `json:"mark"`
}

// short is a name of 8 characters: sockets' paths have 108 bytes in all.
func short(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}
