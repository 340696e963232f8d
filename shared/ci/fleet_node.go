package ci

import "time"

// NodeRole is what a node is.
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
	Uses      int // how many nodes it admits in all
	Left      int // how many it still admits
	Pool      string
	Tags      map[string]string // of agents; they stand above what an agent says of itself
	Note      string            // for people
	CreatedBy Actor
	CreatedAt time.Time   // wall
	Expires   ClusterTime // admits nobody from then on
	ExpiresAt time.Time   // the same by the wall clock, for people
	Owner     string      `json:",omitempty" level:"3"` // see Token.Owner
}

// Node is who was let in, or must never be let in again. Those that the cluster
// made by itself, like its first coordinator, have a row only once removed.
type Node struct {
	ID       string
	Role     NodeRole
	Name     string  // for people
	Key      string  // hex sha256 of the key that it joined with
	Token    TokenID // that it joined with
	Pool     string
	Tags     map[string]string
	JoinedAt time.Time // wall
	Removed  *Removal  // set once, for ever
	// Left is since when the agent is listed no more; 0 while it is.
	Left ClusterTime `cbor:",omitempty"`
	// CertificateIssued is the issue time of the last certificate that the agent is known to
	// have saved. An older certificate cannot rejoin.
	CertificateIssued time.Time `json:",omitzero" level:"4"`
	// RestoredAt is when a restore brought this row into a cluster that lacked it. An older
	// certificate cannot rejoin.
	RestoredAt time.Time `json:",omitzero" level:"4"`
	// Scaled marks the agent of a host that the scaler has stopped. Its removal is forgotten once its certificates have expired.
	Scaled bool `json:",omitempty" level:"6"`
}

// Removal says who closed the door to a node.
type Removal struct {
	By   Actor
	Note string
	At   time.Time // wall
}
