package coordinator

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/coordinator/builds/mirror"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/coordinator/fleet/install"
	"github.com/slipway-ci/slipway/coordinator/hosting/localimages"
	"github.com/slipway-ci/slipway/coordinator/runs/cachetransfer"
	"github.com/slipway-ci/slipway/coordinator/runs/runtags"
	"github.com/slipway-ci/slipway/coordinator/runs/shardplan"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
)

// nodeShutdownGrace is how long calls in flight on the node port may take at shutdown. The agents' streams
// are already closed by then.
const nodeShutdownGrace = 500 * time.Millisecond

// serveNodes serves agents and the other coordinators on the node port. Streams stay open for days, so
// requests have no overall timeout.
func (c *coordinator) serveNodes(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.Handle(c.dispatch.Handler())
	mux.Handle(c.dispatch.BatchHandler())
	mux.Handle(c.dispatch.CredentialHandler(countedStepSecrets{c.releaser, c.metrics}))
	mux.Handle(c.dispatch.InstanceHandler(countedInstanceSecrets{c.vault, c.metrics}))
	mux.Handle(c.dispatch.UploadHandler(c.appendSteps))
	cachetransfer.Service{View: c.store.View, Proposer: c.node, Orders: c.dispatch, AgentOf: c.dispatch.AgentOf, Seed: dispatch.CacheSeed, Root: c.root}.Mount(mux)
	runtags.Service{Store: c.store, Proposer: c.node, Now: c.node.Now}.Mount(mux, c.dispatch.AgentOf)
	localimages.Service{View: c.store.View, CatchUp: c.node.CatchUp, AgentOf: c.dispatch.AgentOf}.Mount(mux)
	mux.Handle(c.dispatch.StoreCredentialHandler(c.issueToAgents))
	mux.Handle("/v2/", c.images.AgentHandler())
	mux.Handle(mirrorref.NodePath, c.mirror)
	mux.Handle(mirror.PeerPath, c.node.Members(c.mirror.PeerHandler()))
	mux.Handle(c.actionsJobs.Handler())
	mux.Handle(shardplan.New(shardplan.Config{
		View: c.store.View, Proposer: c.node, CatchUp: c.node.CatchUp, Read: c.results.Read, Agent: c.dispatch.AgentOf, Log: c.cfg.Log,
		Lists: c.testLists(),
	}).Handler())
	keyringPath, keyring := c.vault.PeerHandler()
	mux.Handle(keyringPath, c.node.Members(keyring))
	mux.Handle(c.node.PeerHandler())
	mux.Handle(c.node.MembershipHandler())
	mux.Handle("GET "+addressbook.MembersPath, addressbook.MembersHandler(c.memberIDs))
	mux.Handle(install.ProgramPath, c.installer().Handler(c.cfg.Log)) // the binary, for agent upgrades
	path, peers := c.dispatch.PeerHandler()
	mux.Handle(path, c.node.Members(peers))
	mux.Handle("/", c.node.Members(c.api.PeerHandler()))
	srv := &http.Server{
		Handler: mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		// Pings detect half-open connections without waiting for the next write.
		HTTP2:    &http.HTTP2Config{SendPingTimeout: 15 * time.Second, PingTimeout: 15 * time.Second},
		ErrorLog: slog.NewLogLogger(c.cfg.Log.Handler(), slog.LevelDebug),
	}
	if err := lifecycle.Serve(ctx, srv, c.mux.HTTP(), nodeShutdownGrace); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot serve nodes on %s: %w", c.mux.Addr(), err)
	}
	return nil
}

// memberIDs returns the IDs of the Raft members. Without a leader they may be outdated, so it returns none.
func (c *coordinator) memberIDs() []string {
	if _, known := c.node.Leader(); !known {
		return nil
	}
	return append(c.node.Others(), c.identity.NodeID)
}

func (c *coordinator) testLists() shardplan.Lists {
	return shardplan.Lists{Bucket: c.bucket, Root: c.root}
}
