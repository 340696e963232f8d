package state

import "github.com/slipway-ci/slipway/shared/ci"

// FieldName is the ci.Error.Field of a conflict between two agents with the same name.
const FieldName = "name"

// checkNameFree refuses the name of another live agent, because an operator could then drain the wrong one. A silent
// agent does not reserve its name. If the name has been taken, it is refused when it returns.
func (x *tx) checkNameFree(a *ci.Agent) error {
	if a.Instance == "" {
		return nil // the agent or log entry predates this check
	}
	var taken *ci.Agent
	for _, o := range (&View{t: *x.t}).Agents() {
		if o.ID != a.ID && o.Name == a.Name && o.State != ci.AgentSilent && o.State != ci.AgentGone && x.t.nameScope(o.ID) == x.t.nameScope(a.ID) {
			taken = o
			break
		}
	}
	if taken == nil {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, FieldName,
		"cannot register agent %s as %q: that is the name of agent %s on host %s, which was last seen at %s; set another `name` in this agent's configuration, or stop the other agent",
		a.ID, a.Name, taken.ID, HostOf(taken), taken.SeenAt.UTC().Format("15:04:05 MST"))
}

// nameScope returns the isolated pool within which an agent's name is unique, or ""
// for the rest of the cluster. A tenant's own agent must not block another's name.
func (t *tables) nameScope(id ci.AgentID) string {
	if n, ok := t.nodes.get(string(id)); ok {
		if p := t.pool(n.Pool); p != nil && p.Isolated {
			return p.Name
		}
	}
	return ""
}

// HostOf names the host that an agent is on, for messages.
func HostOf(a *ci.Agent) string {
	if h := a.Tags["hostname"]; h != "" {
		return h + " (boot " + a.BootID + ")"
	}
	return "of boot " + a.BootID
}

// maxClash limits the audited message of an AgentClash, in bytes.
const maxClash = 1024

func (o *AgentClash) apply(x *tx) error {
	a, ok := x.t.agents.get(o.ID)
	if !ok {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	x.record(ci.AuditEntry{Tenant: a.Tenant, Reason: ci.Cut(o.Message, maxClash), After: a.Name + " stays on host " + HostOf(a)}, true)
	return nil
}
