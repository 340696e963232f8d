package state

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[RejoinAgent](rejoinLevel)
	addOp[ConfirmCertificate](rejoinLevel)
}

// rejoinLevel is the log level that RejoinAgent and ConfirmCertificate need.
const rejoinLevel = 4

// RejoinAgent decides whether an agent's expired certificate may be replaced. The proposer has
// verified the certificate's signature, and that the caller has its key.
type RejoinAgent struct {
	ID              string
	Issued, Expires time.Time
	// Window is how long after Expires the agent may rejoin. 0 turns rejoining off.
	Window time.Duration
	// From is the caller's address, for the audit log.
	From string
}

// Name returns "node.rejoin".
func (*RejoinAgent) Name() string { return "node.rejoin" }

func (o *RejoinAgent) apply(x *tx) error {
	old, _ := x.t.nodes.get(o.ID)
	if why := o.refusal(x, old); why != "" {
		return ci.Errorf(ci.Forbidden, "agent %s cannot rejoin with its expired certificate: %s", o.ID, why)
	}
	n := *old
	n.CertificateIssued = o.Issued
	if n.Left != 0 {
		n.Left = x.stamp.Cluster // the row must outlive the new certificate; see leftLife
	}
	x.t.nodes.put(n.ID, &n)
	x.record(ci.AuditEntry{
		Tenant: x.t.pool(n.Pool).owner(), After: fmt.Sprintf("%s %s %s", n.Role, n.ID, n.Name),
		Reason: fmt.Sprintf("from %s, with a certificate that expired at %s", o.From, o.Expires.UTC().Format(time.RFC3339)),
	}, true)
	return nil
}

// refusal returns why the node cannot rejoin and what to do, or "".
func (o *RejoinAgent) refusal(x *tx, n *ci.Node) string {
	const joinAgain = "join it as a new agent with `slipway agent join` and a new token"
	switch late := x.stamp.Wall.Sub(o.Expires); {
	case n == nil || n.Role != ci.NodeAgent:
		return "the cluster has no record of it, because it was offline too long or joined after a restored snapshot; " + joinAgain
	case n.Removed != nil:
		return "it was removed from the cluster; " + joinAgain
	case x.t.pool(n.Pool) == nil:
		return fmt.Sprintf("its pool %s was removed; %s", n.Pool, joinAgain)
	case o.Issued.Before(n.RestoredAt):
		return "the cluster was restored from a snapshot, and cannot know whether the agent was removed after it; " + joinAgain
	case o.Issued.Before(n.CertificateIssued):
		return "a newer certificate replaced this one, so the data directory is an old copy; use the current directory, or " + joinAgain
	case o.Window <= 0:
		return "rejoining is turned off; set rejoin_window on the coordinators and restart the agent, or " + joinAgain
	case late > o.Window:
		return fmt.Sprintf("it expired %s ago, and rejoin_window is %s; raise that setting on the coordinators and restart the agent, or %s",
			late.Round(time.Second), o.Window, joinAgain)
	}
	return ""
}

// ConfirmCertificate records that an agent has saved a certificate, so that its older ones
// cannot rejoin. Issuing one does not have that effect, because the response may be lost.
type ConfirmCertificate struct {
	ID     string
	Issued time.Time
}

// Name returns "node.certificate".
func (*ConfirmCertificate) Name() string { return "node.certificate" }

func (o *ConfirmCertificate) apply(x *tx) error {
	old, ok := x.t.nodes.get(o.ID)
	if !ok || old.Removed != nil {
		return nil
	}
	// An earlier time replaces a later one: a coordinator's clock may have been set back.
	n := *old
	n.CertificateIssued = o.Issued
	x.t.nodes.put(n.ID, &n)
	return nil
}

// markRestoredNodes keeps the expired certificates of nodes that only the snapshot knows from
// rejoining. Such a node may have been removed after the snapshot was taken.
func (x *tx) markRestoredNodes(now *View) {
	if x.t.level.Level < rejoinLevel {
		return
	}
	for _, saved := range rowsOf(x.t.nodes) {
		if now.Node(saved.ID) == nil {
			n := *saved
			n.RestoredAt = x.stamp.Wall.Truncate(time.Second) // as precise as a certificate
			x.t.nodes.put(n.ID, &n)
		}
	}
}
