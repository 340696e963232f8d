package engines

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"net/url"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The types in this file pass between an agent and a keeper, which may be of an older version.
// Fields may only be added.

// launchConfig is what a keeper reads from its standard input.
type launchConfig struct {
	Paths    paths
	Slot     int           // the range of IDs that owns the data
	Idle     time.Duration // without attempts, after which the engine stops
	Registry string        // see Attempt
	// Lifetime, unless zero, stops the engine even if it has attempts.
	Lifetime time.Duration

	CgroupDriver, CgroupOwner string

	HostSocket string // of the host's engine
	Uplink     Uplink
	Settings   settings

	// Init is set, and nothing else, when a keeper starts its engine's init.
	Init *initConfig
}

// initConfig is what pid 1 of an engine needs. A tenant can read it.
type initConfig struct {
	Storage string   // the storage driver
	Env     []string // added to that of dockerd
}

// Uplink is a container on the host's engine whose network carries a private engine's traffic.
type Uplink struct {
	ID      string
	PID     int
	Gateway netip.Addr // the host's address on that network
}

// Attempt is what an engine needs to know about a step that uses it.
type Attempt struct {
	ID        ci.AttemptID
	Resources ci.Resources
	// Label, as KEY=VALUE, marks what the attempt creates in the engine.
	Label string
	// Container is the name of the step's container on the host's engine; empty for a process.
	Container string
	Mounts    []Mount
	// Sockets is the directory with the step's Docker socket.
	Sockets string
	// Registry is the address of the agent's registry endpoint; empty if it has none.
	Registry string
}

// Mount shows a directory of the host, writable, in an engine.
type Mount struct {
	Source string
	// Target is the same as Source, or lies below an earlier mount of the attempt.
	Target string
	// NoDevices promises that nothing that writes to Source can create a device node.
	NoDevices bool
}

// Pressure is what an attempt has met in its engine since it was attached.
type Pressure struct {
	// Memory is set if the kernel killed a process to keep the attempt's or the engine's limit.
	Memory bool
	// Pids is set if the attempt's containers reached its process limit.
	Pids bool
	// Warnings has a line for each image that the engine has used although it may be out of date.
	Warnings string
}

// status is a keeper's answer to GET /status.
type status struct {
	Attempts  []ci.AttemptID
	Lent      bool // the agent is using its images
	IdleSince time.Time
	// Network is the path of the engine's network namespace.
	Network string
}

// paths locates an engine's files.
type paths struct {
	ID  string // unique on the host
	Dir string // on disk
	Run string // in memory, for sockets; the engine never sees it
}

func (p paths) data() string    { return filepath.Join(p.Dir, "data") }
func (p paths) root() string    { return filepath.Join(p.Dir, "root") }
func (p paths) record() string  { return filepath.Join(p.Dir, "engine.json") }
func (p paths) lock() string    { return filepath.Join(p.Dir, "lock") }
func (p paths) log() string     { return filepath.Join(p.Dir, "log") }
func (p paths) control() string { return filepath.Join(p.Run, "ctl.sock") }
func (p paths) docker() string  { return filepath.Join(p.Run, "d.sock") }

// work is a file whose modification time says when the engine last served a Key.Work.
func (p paths) work(work string) string { return filepath.Join(p.Dir, "work", short(work)) }

// link leads to the engine's socket while this run of the engine knows the attempt. After a
// restart, the attempt cannot use an engine that lacks its mounts and limits.
func (p paths) link(id ci.AttemptID) string {
	return filepath.Join(p.Run, short(string(id))+linkSuffix)
}

// claim is the file by which an agent remembers that an attempt uses the engine.
func (p paths) claim(id ci.AttemptID) string { return filepath.Join(p.Run, claimPrefix+string(id)) }

const (
	linkSuffix  = ".l"
	claimPrefix = "attempt-"
)

// short returns 8 hexadecimal digits, because a socket's path has at most 108 bytes.
func short(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}

// shareName is the control group of an attempt's containers inside the engine.
func shareName(id ci.AttemptID) string { return "step_" + string(id) }

// isUnreachable reports whether a call got no answer.
func isUnreachable(err error) bool {
	_, unreachable := errors.AsType[engineapi.UnreachableError](err)
	return unreachable
}

// call makes one JSON request to a keeper or a Docker engine. In and out may be nil, and a byte slice is sent as it is.
func call(ctx context.Context, socket, method, target string, in, out any) error {
	body, err := open(ctx, socket, method, target, in)
	if err != nil {
		return err
	}
	defer body.Close()
	if out == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(body, engineapi.MaxResponse)).Decode(out)
}

// open is call, but returns the response's body.
func open(ctx context.Context, socket, method, target string, in any) (io.ReadCloser, error) {
	parsed, err := url.ParseRequestURI(target)
	if err != nil {
		return nil, err
	}
	r := engineapi.Request{Method: method, Path: parsed.Path, Query: parsed.Query(), JSON: in}
	if raw, isRaw := in.([]byte); isRaw {
		r.Body, r.JSON = bytes.NewReader(raw), nil
	}
	return engineapi.AtSocket(socket).Open(ctx, r)
}
