// Package consensus replicates the log. It alone knows raft: to the others it
// is a Proposer, a Verify and a Lead. DESIGN.md explains what it promises.
package consensus

import (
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
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/cluster/batch"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/pki"
)

// Config is what Open needs.
type Config struct {
	Dir       string // the node's own folder; made when missing
	ID        string // as in the node's certificate; see NodeID
	ClusterID string // as in the node's certificate; stamped into a new cluster
	// Listener gives the members' raft connections, as Mux.Raft does; TLS is what
	// this node shows when it dials the others.
	Listener net.Listener
	TLS      *pki.Source
	// Resolve returns the present node address of a member, as gossip knows it;
	// nil, or false, for the address with which the member joined.
	Resolve func(nodeID string) (addr string, ok bool)
	// Bootstrap makes a new cluster of this one node where Dir holds none yet.
	// In the whole life of a cluster exactly one node does that once.
	Bootstrap bool
	// Expect is how many nodes without state make a new cluster of themselves; 0
	// to wait until a leader adds this one. Seen are the others that gossip knows,
	// nil for none. Claim, if not nil, is asked at the last moment before the
	// cluster is made of the given ids: ci.Conflict means that another one is in
	// its place, and ends the node.
	Expect int
	Seen   func() []Seen
	Claim  func(ctx context.Context, nodes []string) error
	// Rejection, if not nil, explains why gossip cannot see other nodes, or returns "".
	Rejection func() string
	// What this node tells the others: where its node port is reached, its zone,
	// and the URL of its API.
	Addr, Zone, API string
	Membership      Membership
	// Keys returns the revision of the keys that this node has, and some agents
	// connected to it that have older ones; nil where keys are never replaced.
	Keys    func() (revision uint64, agents []string)
	Profile Profile // default Single
	Store   *state.Store
	Log     *slog.Logger
	// SnapshotEntries is the number of log entries between snapshots; 0 is the default.
	SnapshotEntries uint64

	// Dial and Storage are for simulations: nil is the network of the host, and
	// raft-wal and files in Dir.
	Dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	Storage *Storage

	transport transport // of tests
	tick      time.Duration
	standing  time.Duration
	patience  time.Duration
}

// tickEvery is how long an idle leader leaves cluster time alone.
const tickEvery = 5 * time.Second

// Node is a member of the cluster. It implements state.Proposer.
type Node struct {
	cfg       Config
	raft      *raft.Raft
	disk      *disk
	net       transport
	fastPath  fastPath
	peers     *peers
	applied   applied
	fsm       *fsm
	notices   notices
	forwards  batch.Sender[[]state.Packed, forwarded]
	following following
	ctx       context.Context    // the node's life
	cancel    context.CancelFunc // ends what the transport is dialling
	tasks     *lifecycle.Tasks
	queue     *queue
	terms     *terms
	observed  chan raft.Observation
	restoring chan *restoration
	promise   *promise
	beats     beats
	sums      sums
	replay    *replayCost
	replayTo  uint64 // the last entry of the log when the node started
	// levelRetry is when optional fields may next cause an attempt to raise the level.
	levelRetry atomic.Pointer[time.Time]
	// preferredRetry is the same for commands that prefer a higher level.
	preferredRetry atomic.Pointer[time.Time]
	older          atomic.Bool // of tests: the others take this program for one of level 0

	entries, commands, largest atomic.Uint64
	abandoned                  atomic.Bool

	failOnce  sync.Once
	failed    chan struct{}
	failure   error
	closeOnce sync.Once
	closeErr  error
}

// Open starts the node: it restores the last snapshot, replays the log and takes
// part from then on. It does not wait for a leader; WaitLeader does. The folder
// is locked: a second process gets ci.Conflict.
func Open(cfg Config) (*Node, error) {
	if cfg.Profile == (Profile{}) {
		cfg.Profile = Single()
	}
	if cfg.tick == 0 {
		cfg.tick = tickEvery
	}
	if cfg.standing == 0 {
		cfg.standing = standingEvery
	}
	if cfg.patience == 0 {
		cfg.patience = max(leaderPatience, 4*cfg.Profile.Election)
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
	dir := &directory{resolve: cfg.Resolve}
	ctx, cancel := context.WithCancel(context.Background()) //nolint:forbidigo // the node's life ends with Close
	n := &Node{
		cfg: cfg, disk: d, net: cfg.transport, peers: newPeers(cfg, dir), ctx: ctx, cancel: cancel,
		tasks: lifecycle.NewTasks(ctx),
		queue: newQueue(), terms: newTerms(),
		observed: make(chan raft.Observation, 1),
		failed:   make(chan struct{}),

		restoring: make(chan *restoration),
	}
	if n.promise, err = openPromise(cfg.Dir); err != nil {
		cancel()
		return nil, errors.Join(err, d.close())
	}
	if n.net == nil {
		n.net = &candid{newTransport(ctx, cfg, dir), n.diskHangs, &n.notices}
	}
	n.forwards.Tasks, n.forwards.MaxBytes, n.forwards.Send = n.tasks, MaxBatch, n.sendGroups
	n.notices.tasks, n.notices.send = lifecycle.NewTasks(ctx), n.net.AppendEntries
	if err := n.startRaft(); err != nil {
		cancel()
		return nil, errors.Join(err, n.closeNet(), n.closeDisk())
	}
	dir.raft.Store(n.raft)
	n.raft.RegisterObserver(raft.NewObserver(n.observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	n.raft.RegisterObserver(raft.NewObserver(nil, false, n.beats.watch))
	n.seeLeader()
	n.tasks.Go("terms", n.watchTerms)
	n.tasks.Go("elections", n.backOffElections)
	n.tasks.Go("standing", n.watchStanding)
	n.tasks.Go("sums", n.watchSums)
	n.tasks.Go("snapshots", n.boundReplay)
	if cfg.Seen != nil {
		n.tasks.Go("twin", n.watchTwin)
	}
	if cfg.Seen != nil || cfg.Expect > 0 {
		n.tasks.Go("found", n.found)
	}
	return n, nil
}

// hangTimes is how many elections a write of the log may last before the disk is said to
// hang.
const hangTimes = 10

func (n *Node) diskHangs() bool {
	s, ok := n.disk.wal.(*failStop)
	return ok && s.hangs(hangTimes*n.cfg.Profile.Election)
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
	// A leader that is taken out steps down; what becomes of its process is for
	// its owner to say.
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
		err = safe.openRestore()
	}
	if err != nil {
		return fmt.Errorf("cannot read the log: %w", err)
	}
	if n.cfg.Bootstrap && !exists {
		alone := raft.Configuration{Servers: []raft.Server{
			{Suffrage: raft.Voter, ID: conf.LocalID, Address: n.net.LocalAddr()},
		}}
		if err := raft.BootstrapCluster(conf, d.wal, d.wal, d.snaps, n.net, alone); err != nil {
			return fmt.Errorf("cannot bootstrap the cluster: %w", err)
		}
	}
	f := &fsm{store: n.cfg.Store, applied: &n.applied, halt: n.fail, committed: n.announce}
	n.fsm = f
	n.replay = &f.replay
	n.fastPath.transport = n.net
	n.raft, err = raft.NewRaft(conf, f, d.wal, d.wal, d.snaps, &n.fastPath)
	if f.halted != nil {
		if err == nil { // raft fell back to an older snapshot, and must stop before the log is closed
			return errors.Join(f.halted, n.raft.Shutdown().Error())
		}
		return f.halted // raft only says that it could not load a snapshot
	}
	if err != nil {
		return fmt.Errorf("cannot start raft: %w", err)
	}
	n.replayTo = n.raft.LastIndex()
	if len(saved) > 0 {
		n.cfg.Log.Info("loaded the snapshot", "seconds", n.replay.loadTime().Seconds())
	}
	return nil
}

// maxAppend is how many entries a member that lags gets at once. If they are all large, they
// must still come through within transportTimeout, and twice into memory.
const maxAppend = 128

// initCluster gives a new cluster its identity, and refuses to lead another one
// than the node's certificate names.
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
	packed, err := packAll([]state.Command{{Actor: ci.System, Op: &state.InitCluster{ID: n.cfg.ClusterID, Seed: seed}}})
	if err != nil {
		return err
	}
	cmds, err := unpackAll(packed)
	if err != nil {
		return err
	}
	_, errs, err := n.append(n.stamp(t), cmds)
	if err == nil {
		err = errs[0]
	}
	return err
}

// fail makes Run return err. The first one counts.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.failure = err
		close(n.failed)
	})
}

// Run makes the node a member of a lifecycle.Group: it stays until ctx ends or
// the node cannot go on, and closes it.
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

// Close ends the node's term, hands leadership to another voter if there is one,
// and stops. What was acknowledged is on disk, closed or not.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		n.HandOver()
		err := n.tasks.Stop()
		n.cancel()
		n.peers.close()
		// The network goes before raft's workers are awaited: they may be waiting for
		// the answer of a member that gives none, for as long as transportTimeout.
		down := n.raft.Shutdown()
		err = errors.Join(err, n.closeNet())
		n.closeErr = errors.Join(err, down.Error(), n.closeDisk())
	})
	return n.closeErr
}

// HandOver makes another voter the leader, if this node is it and there is one
// that can be; it takes no longer than an election.
func (n *Node) HandOver() {
	if !n.isRaftLeader() || n.Voters() < 2 || n.abandoned.Load() {
		return
	}
	if err := n.raft.LeadershipTransfer().Error(); err != nil {
		n.cfg.Log.Info("cannot hand leadership over: the others elect", "err", err)
	}
}

// Abandon makes Close leave leadership where it is, so that the others find out
// by themselves, as after a crash: for a node that cannot be trusted to hand
// anything over.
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
	return errors.Join(err, n.notices.tasks.Stop()) // a notice in flight ends with its connection
}
