package ci

// EventKind says what an event is about and what happened to it: noun.verb. For runs, steps and attempts the verb is
// the state that they entered, or "finished" for a terminal one, with the state itself in Event.State.
type EventKind string

// The kinds beyond NOUN.STATE and NOUN.finished.
const (
	EventAgentJoined  EventKind = "agent.joined"    // the first registration
	EventAgentBack    EventKind = "agent.connected" // another session of a known agent
	EventAgentChanged EventKind = "agent.changed"   // a detail such as its drain or refusal changed, but not its state
	EventAgentRemoved EventKind = "agent.removed"

	EventTenantCreated EventKind = "tenant.created"
	EventTenantChanged EventKind = "tenant.changed"
	EventTenantRemoved EventKind = "tenant.removed"

	EventTokenCreated EventKind = "token.created"
	EventTokenChanged EventKind = "token.changed"
	EventTokenRevoked EventKind = "token.revoked"

	// A member is a node, coordinator or agent, with a certificate of its own.
	EventMemberJoined  EventKind = "member.joined"
	EventMemberChanged EventKind = "member.changed"
	EventMemberRemoved EventKind = "member.removed"
)

// EventNouns lists the subjects of events, in the order of the documentation.
var EventNouns = []string{
	"run", "step", "attempt", "agent", "tenant", "token", "member",
	"release", "promotion", "deployment", "rollback", "hold", "service", "job", "backup", "certificate",
}

// Event is one change of the state. Fields that do not apply to its subject are empty.
type Event struct {
	Kind    EventKind `json:"kind" cbor:"Kind"`
	Tenant  TenantID  `json:"tenant,omitempty" cbor:",omitempty"` // empty for a cluster-wide event
	Run     RunID     `json:"run,omitempty" cbor:",omitempty"`
	Step    string    `json:"step,omitempty" cbor:",omitempty"`
	Attempt AttemptID `json:"attempt,omitempty" cbor:",omitempty"`
	Number  int       `json:"number,omitempty" cbor:",omitempty"` // of the attempt within its step
	Agent   AgentID   `json:"agent,omitempty" cbor:",omitempty"`
	Object  string    `json:"object,omitempty" cbor:",omitempty"` // id of a tenant, token or member
	Name    string    `json:"name,omitempty" cbor:",omitempty"`   // of the workflow, agent or user, for display
	State   string    `json:"state,omitempty" cbor:",omitempty"`
	Reason  Reason    `json:"reason,omitempty" cbor:",omitempty"`
	Message string    `json:"message,omitempty" cbor:",omitempty"` // at most MaxEventMessage bytes
	Round   int       `json:"round,omitempty" cbor:",omitempty"`   // of the run
	Actor   string    `json:"actor,omitempty" cbor:",omitempty"`   // kind:name of the requester; empty for the system

	// Service is set in the events that ServiceEvents lists. Object is then their subject.
	Service *EventService `json:"service,omitempty" cbor:",omitempty"`
}

// MaxEventMessage bounds the message of an event, in bytes.
const MaxEventMessage = 512
