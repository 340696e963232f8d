package consensus

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// pause blocks the next call of pass after arm, until resume is closed.
type pause struct {
	armed           atomic.Bool
	reached, resume chan struct{}
}

func (p *pause) arm() {
	p.reached = make(chan struct{})
	p.resume = make(chan struct{})
	p.armed.Store(true)
}

func (p *pause) pass() {
	if p.armed.CompareAndSwap(true, false) {
		close(p.reached)
		<-p.resume
	}
}

// pausedTransport exposes the handler of the fast path, which Raft's in-memory transport ignores.
type pausedTransport struct {
	*raft.InmemTransport
	handle func(raft.RPC)
	// handling pauses a heartbeat inside Raft, and transfer pauses a leadership transfer.
	handling, transfer pause
}

func (p *pausedTransport) SetHeartbeatHandler(handle func(raft.RPC)) { p.handle = handle }

func (p *pausedTransport) DecodePeer(peer []byte) raft.ServerAddress {
	p.handling.pass()
	return p.InmemTransport.DecodePeer(peer)
}

func (p *pausedTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	p.transfer.pass()
	return p.InmemTransport.TimeoutNow(id, target, args, resp)
}

// heartbeat delivers a heartbeat as the network transport does, and waits for the response.
func (p *pausedTransport) heartbeat(term uint64) error {
	response := make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte("leader")}
	p.handle(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: header, Term: term}, RespChan: response})
	return (<-response).Error
}

// pausedLog can block a write of entries.
type pausedLog struct {
	*raft.InmemStore
	writing pause
	closed  atomic.Bool
}

func (l *pausedLog) StoreLogs(entries []*raft.Log) error {
	l.writing.pass()
	return l.InmemStore.StoreLogs(entries)
}

func (l *pausedLog) Close() error {
	l.closed.Store(true)
	return nil
}

// pausedNode has its log and its network in memory, so it can run under synctest.
type pausedNode struct {
	*Node
	log     *pausedLog
	network *pausedTransport
}

func openPaused(t *testing.T, id string, bootstrap bool) pausedNode {
	t.Helper()
	log := &pausedLog{InmemStore: raft.NewInmemStore()}
	_, inmem := raft.NewInmemTransport(raft.ServerAddress(id))
	network := &pausedTransport{InmemTransport: inmem}
	n, err := Open(Config{
		Dir: t.TempDir(), ID: id, ClusterID: "cluster", Bootstrap: bootstrap, Profile: Region(), Store: state.New(), Log: logger(t),
		Storage: &Storage{Log: log, Snapshots: raft.NewInmemSnapshotStore()}, transport: network,
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no network") },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		n.Abandon() // a transfer to a closed member would outlast the test
		err := n.Close()
		if err != nil {
			t.Error(err)
		}
	})
	if bootstrap {
		err = n.WaitLeader(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return pausedNode{n, log, network}
}

// A leader must not take another leader's term in the middle of a write. It must not write in that term
// either, because the other leader has another entry with the same index and term.
func TestHeartbeatOfALaterTermWaitsForTheLeader(t *testing.T) {
	t.Parallel()
	for name, blocked := range map[string]bool{"blocked log write": true, "idle leader": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := openPaused(t, "old", true)
				own := n.raft.CurrentTerm()
				tasks := lifecycle.NewTasks(t.Context())
				if blocked {
					n.log.writing.arm()
					n.raft.Barrier(0)
				}
				synctest.Wait()
				var handled error
				tasks.Go("heartbeat", func(context.Context) { handled = n.network.heartbeat(own + 1) })
				synctest.Wait()
				if blocked {
					if term := n.raft.CurrentTerm(); term != own {
						t.Errorf("the term changed from %d to %d during the leader's write", own, term)
					}
					close(n.log.writing.resume)
				}
				err := errors.Join(tasks.Wait(), handled)
				if err != nil {
					t.Fatal(err)
				}
				n.raft.Barrier(0)
				synctest.Wait()
				var last raft.Log
				err = n.log.GetLog(n.raft.LastIndex(), &last)
				if err != nil || last.Term != own {
					t.Errorf("the leader of term %d wrote entry %d in term %d (%v)", own, last.Index, last.Term, err)
				}
				if n.raft.State() != raft.Follower || n.raft.CurrentTerm() != own+1 {
					t.Errorf("after the heartbeat: %s in term %d, want a follower in term %d", n.raft.State(), n.raft.CurrentTerm(), own+1)
				}
			})
		})
	}
}

// A slow disk must not make a follower look dead to its leader.
func TestFollowerAnswersHeartbeatsDuringAWrite(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		leader := openPaused(t, "leader", true)
		follower := openPaused(t, "follower", false)
		addPaused(t, leader, follower)
		follower.log.writing.arm()
		leader.raft.Barrier(0)
		<-follower.log.writing.reached
		err := follower.network.heartbeat(leader.raft.CurrentTerm())
		if err != nil {
			t.Error(err)
		}
		close(follower.log.writing.resume)
	})
}

// addPaused connects the nodes, and makes them voters of the first one's cluster.
func addPaused(t *testing.T, nodes ...pausedNode) {
	t.Helper()
	for _, from := range nodes {
		for _, to := range nodes {
			from.network.Connect(to.network.LocalAddr(), to.network.InmemTransport)
		}
	}
	for _, n := range nodes[1:] {
		err := nodes[0].raft.AddVoter(raft.ServerID(n.cfg.ID), n.network.LocalAddr(), 0, 0).Error()
		if err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait()
}

func TestCloseAndElectionsWaitForAHeartbeat(t *testing.T) {
	t.Parallel()
	for name, action := range map[string]func(pausedNode) error{
		"close": func(n pausedNode) error { return n.Close() },
		"election": func(n pausedNode) error {
			_, leader := raft.NewInmemTransportWithTimeout("leader", deadline)
			leader.Connect(n.network.LocalAddr(), n.network.InmemTransport)
			return leader.TimeoutNow("follower", n.network.LocalAddr(), &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}, &raft.TimeoutNowResponse{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			const term = 7
			n := openPaused(t, "follower", false)
			err := n.network.heartbeat(term)
			if err != nil {
				t.Fatal(err)
			}
			var handled, acted error
			n.network.handling.arm()
			tasks := lifecycle.NewTasks(t.Context())
			tasks.Go("heartbeat", func(context.Context) { handled = n.network.heartbeat(term) })
			<-n.network.handling.reached
			tasks.Go(name, func(context.Context) { acted = action(n) })
			await(t, "the node to wait for the heartbeat or continue", func() bool {
				if !n.fastPath.mu.TryRLock() {
					return true
				}
				n.fastPath.mu.RUnlock()
				return n.log.closed.Load() || n.raft.CurrentTerm() != term
			})
			if n.log.closed.Load() || n.raft.CurrentTerm() != term {
				t.Errorf("during the heartbeat: log closed %t, term %d", n.log.closed.Load(), n.raft.CurrentTerm())
			}
			close(n.network.handling.resume)
			err = errors.Join(tasks.Wait(), handled, acted, n.Close())
			if err != nil {
				t.Fatal(err)
			}
			if !n.log.closed.Load() {
				t.Error("the log is still open")
			}
			err = n.network.heartbeat(term + 1)
			if !errors.Is(err, raft.ErrRaftShutdown) {
				t.Errorf("heartbeat after Close: %v, want %v", err, raft.ErrRaftShutdown)
			}
		})
	}
}
