// Package imagemover gives an attempt the images that its ancestors have left, and holds its own for its dependents.
// DESIGN.md has the rules.
package imagemover

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"slices"
	"sync"

	"github.com/moby/locker"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Config is what a Mover needs.
type Config struct {
	Records imagenames.Dir
	// DockerHost is the address of the host's engine; empty for the default.
	DockerHost string
	Private    PrivateEngines // may be nil
	// Registry returns the access to a run's transfers. It is nil if the host's engine cannot reach the cluster's registry.
	Registry func(ci.RunID) Registry
	// Ask calls a coordinator.
	Ask orders.Ask
	// Live reports whether the agent still has an attempt.
	Live func(ci.AttemptID) bool
	// Arrived learns of an image that the Mover has added to the host's engine.
	Arrived func(ctx context.Context, id string)
	Log     *slog.Logger
}

// PrivateEngines are a host's private engines.
type PrivateEngines interface {
	// Borrow starts an engine unless it runs, and keeps it running until release. The error is ci.NotFound if it has been deleted.
	Borrow(ctx context.Context, name string) (socket string, release func(), err error)
	// KeptNames returns the path of a file that is deleted with an engine.
	KeptNames(name string) string
}

// Registry is an agent's access to the cluster's registry.
type Registry interface {
	Login() ci.RegistryLogin
	Resolve(ctx context.Context, repository, reference string) (digest string, err error)
	// Open reads REPOSITORY/manifests/DIGEST or REPOSITORY/blobs/DIGEST.
	Open(ctx context.Context, object string) (body io.ReadCloser, mediaType string, err error)
}

// Mover keeps no state that a restart could lose, and is safe for concurrent use.
type Mover struct {
	// Agent is the ID of this host's agent. It must be set before the first call.
	Agent ci.AgentID

	cfg   Config
	locks locker.Locker
	mu    sync.Mutex // serializes changes of records
}

// New returns a Mover.
func New(cfg Config) *Mover { return &Mover{cfg: cfg} }

// lockFetches serializes the attempts that add one image to one engine. No upload needs this lock.
func (m *Mover) lockFetches(engine, id string) (unlock func()) { return m.lock("fetch " + engine + id) }

// lockTransferName serializes the pushes and pulls of one image in one engine, which share a name there.
// A caller must not wait for another host's upload while it holds this lock.
func (m *Mover) lockTransferName(engine, id string) (unlock func()) {
	return m.lock("name " + engine + id)
}

func (m *Mover) lock(name string) (unlock func()) {
	m.locks.Lock(name)
	return func() { _ = m.locks.Unlock(name) } // it is locked
}

// update changes a record, if it exists.
func (m *Mover) update(id string, change func(*imagenames.Record)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, err := m.cfg.Records.Read(id)
	if r == nil {
		return err
	}
	change(r)
	return m.cfg.Records.Write(r)
}

// holding is an image in one of the host's engines.
type holding struct {
	imagenames.Held
	record *imagenames.Record
}

// holdings returns where the host has an image of a run.
func (m *Mover) holdings(run ci.RunID, id string) (found []holding) {
	for _, r := range m.cfg.Records.All() {
		for _, h := range r.Held {
			if r.Run == run && h.ID == id {
				found = append(found, holding{h, r})
			}
		}
	}
	return found
}

// Holders returns how many of the inherited images each private engine has.
func (m *Mover) Holders(run ci.RunID, inherited []ci.InheritedImage) map[string]int {
	if len(inherited) == 0 {
		return nil
	}
	has := map[[2]string]bool{}
	for _, r := range m.cfg.Records.All() {
		for _, h := range r.Held {
			has[[2]string{r.Engine, h.ID}] = has[[2]string{r.Engine, h.ID}] || r.Run == run
		}
	}
	counts := map[string]int{}
	for key, ofRun := range has {
		if ofRun && slices.ContainsFunc(inherited, func(i ci.InheritedImage) bool { return i.Result.ID == key[1] }) {
			counts[key[0]]++
		}
	}
	return counts
}

// Holds reports whether a private engine has images that steps may need.
func (m *Mover) Holds(engine string) bool {
	return slices.ContainsFunc(m.cfg.Records.All(), func(r *imagenames.Record) bool { return r.Engine == engine && len(r.Held) > 0 })
}

// InUse returns the images in the host's engine that running attempts have inherited or named.
func (m *Mover) InUse() (ids []string) {
	for _, r := range m.cfg.Records.All() {
		if r.Engine == "" && r.Ended.IsZero() {
			ids = append(ids, r.Needed()...)
		}
	}
	return ids
}

// Notes returns what the proxy has had to tell an attempt's user.
func (m *Mover) Notes(attempt ci.AttemptID) []string {
	r, _ := m.cfg.Records.Read(string(attempt)) // the next call may succeed
	return cmp.Or(r, &imagenames.Record{}).Notes
}

// registryHost returns the name under which an engine reaches the cluster's registry.
func (m *Mover) registryHost(r *imagenames.Record) string {
	if r.Engine != "" || m.cfg.Registry == nil {
		return ci.RegistryHost
	}
	return m.cfg.Registry(r.Run).Login().Registry
}

// transferOf returns the repository and the tag of a transfer in the cluster's registry.
func transferOf(r *imagenames.Record, id string) (repository, tag string) {
	return string(r.Tenant) + "/" + runimage.TransferRepository(r.Run), imagenames.Hex(id)
}
