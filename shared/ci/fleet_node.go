package ci

import "time"

// NodeRole says whether a node is an agent or a coordinator.
type NodeRole string

// The roles of nodes.
const (
	NodeAgent       NodeRole = "agent"
	NodeCoordinator NodeRole = "coordinator"
)

// JoinToken lets hosts become nodes; only its hash is kept.
type JoinToken struct {
	ID        TokenID
	Hash      string // hex sha256 of the secret
	Role      NodeRole
	Uses      int // total number of nodes that it admits
	Left      int // remaining uses
	Pool      string
	Tags      map[string]string // for agents; they override the agent's own tags
	Note      string            // for display
	CreatedBy Actor
	CreatedAt time.Time   // wall
	Expires   ClusterTime // when the token stops admitting nodes
	ExpiresAt time.Time   // Expires as wall time, for display
	Owner     string      `json:",omitempty"` // see Token.Owner
}

// Node is a coordinator or agent that was admitted or permanently removed. Nodes that joined without a token, such as
// the first coordinator, have a row only after their removal.
type Node struct {
	ID       string
	Role     NodeRole
	Name     string  // for display
	Key      string  // hex sha256 of the key that it joined with
	Token    TokenID // that it joined with
	Pool     string
	Tags     map[string]string
	JoinedAt time.Time // wall
	Removed  *Removal  // never cleared once set
	// Left is when the agent was deregistered, or 0 while it is registered.
	Left ClusterTime `cbor:",omitempty"`
	// CertificateIssued is the issue time of the last certificate that the agent is known to
	// have saved. An older certificate cannot rejoin.
	CertificateIssued time.Time `json:",omitzero"`
	// RestoredAt is when a restore brought this row into a cluster that lacked it. An older
	// certificate cannot rejoin.
	RestoredAt time.Time `json:",omitzero"`
	// Scaled marks the agent of a host that the scaler has stopped. Its removal is forgotten once its certificates have expired.
	Scaled bool `json:",omitempty"`
}

// Removal records which actor revoked access, when and why.
type Removal struct {
	By   Actor
	Note string
	At   time.Time // wall
}
