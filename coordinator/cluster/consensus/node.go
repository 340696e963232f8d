// Package consensus replicates the log, and is the only package that uses Raft directly. Its main operations
// are Propose, Verify and Lead. DESIGN.md describes their guarantees.
package consensus

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/cluster/clocks"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/batch"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// Config configures a Node.
type Config struct {
	Dir       string // the node's data directory; created if missing
	ID        string // as in the node's certificate; see NodeID
	ClusterID string // as in the node's certificate; stamped into a new cluster
	// Listener accepts the members' Raft connections; see Mux.Raft. TLS provides the certificate with which
	// this node dials other members.
	Listener net.Listener
	TLS      *pki.Source
	// Resolve returns a member's current node address according to gossip. If it is nil or returns false, the
	// address in the Raft configuration is used.
	Resolve func(nodeID string) (addr string, ok bool)
	// Bootstrap creates a single-node cluster if Dir has no state yet. Only one node of a cluster may ever do
	// that.
	Bootstrap bool
	// Expect is the number of nodes without state that form a new cluster; with 0, this node waits until a
	// leader adds it. Seen, if not nil, returns the coordinators that gossip lists. Claim, if not nil, is
	// called with the voters' IDs just before the bootstrap. If it returns ci.Conflict, another cluster
	// already exists and this node stops.
	Expect int
	Seen   func() []Seen
	Claim  func(ctx context.Context, nodes []string) error
	// LastEpoch, if not nil, returns the highest epoch that any cluster with this ID has used.
	LastEpoch func(ctx context.Context) (uint64, error)
	// Rejection, if not nil, explains why gossip cannot see other nodes, or returns "".
	Rejection func() string
	// The node port's address, the zone and the API URL that this node advertises.
	Addr, Zone, API string
	Membership      Membership
	// Health returns the warnings about this node's host, and why it cannot use the bucket. It must not block,
	// and may be nil.
	Health func() (warnings []string, store error)
	// Clocks receives the times that Survey learns, and supplies those that other members ask for. It may be nil.
	Clocks *clocks.Readings
	// Keys returns this node's key revision and some connected agents with an older one. It may be nil if
	// keys are never rotated.
	Keys    func() (revision uint64, agents []string)
	Profile Profile // default Single
	Store   *state.Store
	Log     *slog.Logger
	// SnapshotEntries is the number of log entries between snapshots; 0 is the default.
	SnapshotEntries uint64

	// Dial and Storage are for simulations. The defaults are the host's network, and raft-wal and snapshot
	// files in Dir.
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Storage *Storage

	transport         transport // tests override these
	tick              time.Duration
	selfCheckInterval time.Duration
	leaderWait        time.Duration
	baseLevel         int
}

// idleTickInterval is how often an idle leader commits an empty entry to advance cluster time.
const idleTickInterval = 5 * time.Second

// Node is a member of the cluster. It implements state.Proposer.
type Node struct {
	cfg         Config
	raft        *raft.Raft
	disk        *disk
	net         transport
	fastPath    fastPath
	peers       *peers
	applied     applyNotifier
	fsm         *fsm
	notices     notices
	forwards    batch.Sender[[]state.Packed, forwardResult]
	reads       batch.Sender[struct{}, outcome]
	knownLeader leaderTracker
	ctx         context.Context    // ends when the node closes
	cancel      context.CancelFunc // also cancels the transport's dials
	tasks       *lifecycle.Tasks
	queue       *queue
	terms       *terms
	observed    chan raft.Observation
	restoring   chan *restoreJob
	promise     *promise
	roster      *roster
	heartbeats  heartbeatFailures
	refusals    transferRefusals
	checksums   checksums
	replay      *replayCost
	commits     memberhealth.Timer
	replayTo    uint64 // the last entry of the log when the node started
	// levelRetry is when optional fields may next cause an attempt to raise the level.
	levelRetry atomic.Pointer[time.Time]
	// preferredRetry is the same for commands that prefer a higher level.
	preferredRetry atomic.Pointer[time.Time]
	fakeOldVersion atomic.Bool // test hook: report level 0 and another build to peers

	entries, commands, largest atomic.Uint64
	abandoned                  atomic.Bool

	failOnce  sync.Once
	failed    chan struct{}
	failure   error
	closeOnce sync.Once
	closeErr  error
}

// Open starts the node: it restores the last snapshot, replays the log and participates in Raft. It does not
// wait for a leader; WaitLeader does. It locks the directory, so a second process gets ci.Conflict.
func Open(cfg Config) (*Node, error) {
	if cfg.Profile == (Profile{}) {
		cfg.Profile = Single()
	}
	if cfg.tick == 0 {
		cfg.tick = idleTickInterval
	}
	if cfg.selfCheckInterval == 0 {
		cfg.selfCheckInterval = selfCheckInterval
	}
	if cfg.leaderWait == 0 {
		cfg.leaderWait = max(minLeaderWait, 4*cfg.Profile.Election)
	}
	if cfg.baseLevel == 0 {
		cfg.baseLevel = state.BaseLevel
	}
	if cfg.Dial == nil {
		cfg.Dial = new(net.Dialer).DialContext
	}
	if cfg.Addr == "" && cfg.Listener != nil {
		cfg.Addr = cfg.Listener.Addr().String()
	}
	d, err := cfg.openDisk()
	if err != nil {
		return nil, err
	}
	dir := &resolver{resolve: cfg.Resolve}
	ctx, cancel := context.WithCancel(context.Background()) //nolint:forbidigo // Close cancels it
	n := &Node{
		cfg: cfg, disk: d, net: cfg.transport, peers: newPeers(cfg, dir), ctx: ctx, cancel: cancel,
		tasks: lifecycle.NewTasks(ctx),
		queue: newQueue(), terms: newTerms(), roster: openRoster(cfg.Dir),
		observed: make(chan raft.Observation, 1),
		failed:   make(chan struct{}),

		restoring: make(chan *restoreJob),
	}
	if n.promise, err = openPromise(cfg.Dir); err != nil {
		cancel()
		return nil, errors.Join(err, d.close())
	}
	if n.net == nil {
		n.net = &diskAwareTransport{newTransport(ctx, cfg, dir), n.diskHangs, &n.notices}
	}
	n.forwards.Tasks, n.forwards.MaxBytes, n.forwards.Send = n.tasks, MaxBatch, n.sendGroups
	n.reads.Tasks = n.tasks
	n.reads.Send = n.sendReads
	// Not in n.tasks: those may wait for Raft when they stop, and Raft needs its requests until then.
	n.fastPath.tasks = lifecycle.NewTasks(ctx)
	n.notices.tasks, n.notices.send = lifecycle.NewTasks(ctx), n.net.AppendEntries
	cfg.Store.TrackClock(cfg.tick)
	if err := n.startRaft(); err != nil {
		cancel()
		return nil, errors.Join(err, n.closeNet(), n.closeDisk())
	}
	dir.raft.Store(n.raft)
	n.raft.RegisterObserver(raft.NewObserver(n.observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	n.raft.RegisterObserver(raft.NewObserver(nil, false, n.heartbeats.watch))
	n.fastPath.enable(n.raft)
	n.fastPath.tasks.Go("requests", n.fastPath.forward)
	n.refreshLeader()
	n.tasks.Go("terms", n.watchTerms)
	n.tasks.Go("elections", n.backOffElections)
	n.tasks.Go("standing", n.watchRemoval)
	n.tasks.Go("base level", n.awaitBaseLevel)
	n.tasks.Go("sums", n.watchDivergence)
	n.tasks.Go("snapshots", n.boundReplay)
	if cfg.Seen != nil {
		n.tasks.Go("twin", n.watchDuplicate)
	}
	if cfg.Seen != nil || cfg.Expect > 0 {
		n.tasks.Go("found", n.runBootstrap)
	}
	return n, nil
}

// hangElections is how many election timeouts a log write may take before the disk counts as hung.
const hangElections = 10

func (n *Node) diskHangs() bool {
	s, ok := n.disk.wal.(*failStop)
	return ok && s.hangs(hangElections*n.cfg.Profile.Election)
}

// Latency returns how long this node's log writes and commits have recently taken.
func (n *Node) Latency() memberhealth.Latency {
	var l memberhealth.Latency
	s, ok := n.disk.wal.(*failStop)
	if ok {
		l.Fsync = s.writes.Typical()
	}
	if n.IsLeader() {
		l.Commit = n.commits.Typical()
	}
	return l
}

func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.cfg.ID)
	c.HeartbeatTimeout, c.ElectionTimeout = n.cfg.Profile.Heartbeat, n.cfg.Profile.Election
	c.LeaderLeaseTimeout, c.CommitTimeout = n.cfg.Profile.Lease, n.cfg.Profile.Commit
	c.SnapshotThreshold, c.TrailingLogs = snapshotEntries, trailingEntries
	if entries := n.cfg.SnapshotEntries; entries > 0 {
		// Raft compares the threshold only at this interval, which is two minutes by default.
		c.SnapshotThreshold, c.TrailingLogs, c.SnapshotInterval = entries, entries+entries/4, 5*time.Second
	}
	c.MaxAppendEntries = maxAppend
	// A removed leader only steps down. The node's owner decides whether the process exits.
	c.ShutdownOnRemove = false
	c.Logger = newRaftLog(n.cfg.Log, "raft")
	c.NoLegacyTelemetry = true
	return c
}

func (n *Node) startRaft() error {
	conf, d := n.raftConfig(), n.disk
	saved, err := d.snaps.List()
	if err != nil {
		return fmt.Errorf("cannot list the snapshots: %w", err)
	}
	safe := &failStop{LogStore: d.wal, fail: n.fail}
	if len(saved) > 0 {
		safe.base = raft.Log{Index: saved[0].Index, Term: saved[0].Term}
	}
	d.wal = safe
	exists, err := raft.HasExistingState(d.wal, d.wal, d.snaps)
	if err == nil {
		err = safe.dropSupersededLog()
	}
	if err == nil {
		err = safe.dropRestoreNoop()
	}
	if err != nil {
		return fmt.Errorf("cannot read the log: %w", err)
	}
	usable, err := continuedBy(d.wal, d.snaps, safe.base.Index)
	if err != nil {
		return err
	}
	if n.cfg.Bootstrap && !exists {
		alone := raft.Configuration{Servers: []raft.Server{
			{Suffrage: raft.Voter, ID: conf.LocalID, Address: n.net.LocalAddr()},
		}}
		if err := raft.BootstrapCluster(conf, d.wal, d.wal, d.snaps, n.net, alone); err != nil {
			// After a failure to store the term, err is only errBroken.
			return fmt.Errorf("cannot bootstrap the cluster: %w", cmp.Or(n.failure, err))
		}
	}
	f := &fsm{store: n.cfg.Store, applied: &n.applied, halt: n.fail, committed: n.announce}
	n.fsm = f
	n.replay = &f.replay
	n.fastPath.transport = n.net
	n.fastPath.rpcs = make(chan raft.RPC)
	n.fastPath.closed = n.ctx.Done()
	n.raft, err = raft.NewRaft(conf, f, d.wal, d.wal, usable, &n.fastPath)
	if f.halted != nil {
		if err == nil { // raft fell back to an older snapshot, and must stop before the log is closed
			return errors.Join(f.halted, n.raft.Shutdown().Error())
		}
		return f.halted // raft only says that it could not load a snapshot
	}
	if err != nil {
		return usable.explain(err)
	}
	n.replayTo = n.raft.LastIndex()
	if len(saved) > 0 {
		n.cfg.Log.Info("loaded the snapshot", "seconds", n.replay.loadTime().Seconds())
	}
	return nil
}

// maxAppend limits the entries in one request to a lagging member. Even at the maximum entry size, a request
// must finish within transportTimeout, and two copies must fit in memory.
const maxAppend = 128

// initCluster commits the ID and the seed of a new cluster. It fails if the state belongs to a different
// cluster than the node's certificate.
func (n *Node) initCluster(t *term) error {
	switch have := n.cfg.Store.View().Cluster().ID; have {
	case n.cfg.ClusterID:
		return nil
	case "":
	default:
		return ci.Errorf(ci.Conflict, "the data directory %s is of cluster %s, but this node's certificate is of cluster %s", n.cfg.Dir, have, n.cfg.ClusterID)
	}
	seed := make([]byte, state.SeedSize)
	_, _ = rand.Read(seed) // never fails: crypto/rand ends the process instead
	return n.appendCommand(t, state.Command{Actor: ci.System, Op: &state.InitCluster{ID: n.cfg.ClusterID, Seed: seed}})
}

// fail makes Run return err. Only the first call has an effect.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.failure = err
		close(n.failed)
	})
}

// Run blocks until ctx ends or the node fails, and then closes the node. It is meant for a lifecycle.Group.
func (n *Node) Run(ctx context.Context) error {
	var err error
	select {
	case <-ctx.Done():
	case <-n.failed:
		err = n.failure
	case <-n.tasks.Failed():
	}
	return errors.Join(err, n.Close())
}

// Close transfers leadership to another voter if there is one, and stops the node. Acknowledged entries are
// durable even without Close.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.HandOver()
		err := n.tasks.Stop()
		n.cancel()
		n.peers.close()
		// Close the network before waiting for Raft's goroutines, which could otherwise wait up to
		// transportTimeout for an unresponsive member.
		down := n.raft.Shutdown()
		err = errors.Join(err, n.closeNet())
		n.closeErr = errors.Join(err, down.Error(), n.closeDisk())
	})
	return n.closeErr
}

// HandOver transfers leadership to another voter, if this node is the leader and there is one. It takes at
// most an election timeout.
func (n *Node) HandOver() {
	if !n.isRaftLeader() || n.Voters() < 2 || n.abandoned.Load() {
		return
	}
	if err := n.raft.LeadershipTransfer().Error(); err != nil {
		n.cfg.Log.Info("cannot transfer leadership; the other members will hold an election", "err", err)
	}
}

// Abandon disables the leadership transfer in Close, so that the other members hold an election as after a
// crash. It is for a node that cannot be trusted to perform a transfer.
func (n *Node) Abandon() { n.abandoned.Store(true) }

// closeDisk closes the log once no heartbeat can write to it. Raft must have been shut down.
func (n *Node) closeDisk() error {
	n.fastPath.stop()
	return n.disk.close()
}

func (n *Node) closeNet() (err error) {
	if c, ok := n.net.(raft.WithClose); ok {
		err = c.Close()
	}
	err = errors.Join(err, n.fastPath.tasks.Stop())
	return errors.Join(err, n.notices.tasks.Stop()) // a notice in flight ends with its connection
}
