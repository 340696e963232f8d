package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[StartMove](dataLevel) }

// StartMove starts to copy the volumes that a key has on one host to another. It is idempotent by ID.
type StartMove struct {
	ID   string
	Key  service.Key
	From ci.AgentID
	To   ci.AgentID `json:",omitempty"` // default: the host with the most free memory
	// Identity encrypts the data on its way through the bucket.
	Identity ci.Sealed
}

// Name returns "move.start".
func (*StartMove) Name() string { return "move.start" }

// HostsOf returns the agents that have a key's current volumes.
func (d Data) HostsOf(k service.Key) (hosts []ci.AgentID) {
	for _, volume := range d.v.VolumesOf(k) {
		if volume.Current() && !slices.Contains(hosts, volume.Agent) {
			hosts = append(hosts, volume.Agent)
		}
	}
	return hosts
}

// Evacuates reports whether a host's volumes are to leave it.
func (d Data) Evacuates(id ci.AgentID) bool {
	a := d.v.Agent(id)
	drained := a != nil && a.Drain != nil && a.Drain.MoveData
	return drained || d.Leaving(id)
}

// Replacing returns an active restore, move or upgrade of a key's volumes, or nil.
func (d Data) Replacing(k service.Key) *service.Transfer {
	return firstTransfer(d.TransfersOf(k), func(t *service.Transfer) bool { return t.Replaces() && t.State.Active() })
}

// Hold says why no replica may use the volumes of a key now, or returns "".
func (d Data) Hold(k service.Key) string {
	if t := d.Replacing(k); t != nil && t.Pass.Final {
		return fmt.Sprintf("the instance is stopped while %s %s copies its data", t.Kind, t.ID)
	}
	for _, run := range JobsOf(d.v).Get(k, service.OneOff).Active() {
		if run.Volumes {
			return fmt.Sprintf("the instance is stopped while one-off command %d has its volumes", run.Number)
		}
	}
	return ""
}

// checkIdle refuses a second operation on the volumes of a key.
func (d Data) checkIdle(k service.Key) error {
	if t := d.Replacing(k); t != nil {
		return stillRunning(t)
	}
	if why := d.Hold(k); why != "" {
		return ci.Errorf(ci.Conflict, "%s: %s", k, why)
	}
	return nil
}

func (d Data) volumesOn(k service.Key, agent ci.AgentID) []*service.Volume {
	return slices.DeleteFunc(d.v.VolumesOf(k), func(v *service.Volume) bool { return !v.Current() || v.Agent != agent })
}

// PlanMove returns the transfer that an op would start now.
func (d Data) PlanMove(o *StartMove) (*service.Transfer, error) {
	volumes := d.volumesOn(o.Key, o.From)
	if len(volumes) == 0 {
		return nil, ci.Errorf(ci.NotFound, "%s has no volume on that agent", o.Key)
	}
	first := volumes[0]
	if !d.Reachable(o.From) {
		return nil, ci.Errorf(ci.Conflict, "agent %s is unreachable; if it is lost, use `slipway volume restore`", first.AgentName)
	}
	if d.revision(o.From) == 0 {
		return nil, ci.Errorf(ci.Conflict, "agent %s cannot move volumes; upgrade it and all coordinators", first.AgentName)
	}
	if err := d.checkIdle(o.Key); err != nil {
		return nil, err
	}
	move := &service.Move{From: o.From, FromName: first.AgentName}
	for i, volume := range volumes {
		if !volume.Created || volume.Superseded {
			return nil, ci.Errorf(ci.Conflict, "volume %s is not ready; see `slipway volume ls`", volume.Name)
		}
		move.Volumes = append(move.Volumes, service.MovedVolume{Name: volume.Name, From: volume.ID, To: fmt.Sprint(i, "-", o.ID)})
	}
	dep := &service.Deployment{Key: o.Key, Tenant: first.Tenant}
	if s := d.v.Service(o.Key); s != nil {
		dep = cmp.Or(d.v.Deployment(s.Key, s.Current), dep)
	}
	host, err := d.pickVolumeHost(dep, "", o.To, func(a *ci.Agent) bool { return a.ID != o.From && d.revision(a.ID) > 0 && !d.Evacuates(a.ID) })
	if err != nil {
		return nil, err
	}
	return &service.Transfer{
		ID: o.ID, Kind: service.TransferMove, Revision: 1, Volume: service.VolumeRef{Key: o.Key, Name: first.Name}, Tenant: first.Tenant,
		Deployment: dep.Number, VolumeID: move.Volumes[0].To, Agent: host.ID, AgentName: host.Name, Move: move,
	}, nil
}

func (o *StartMove) apply(x *tx) error {
	data := DataOf(x.view())
	if err := checkID("move", o.ID); err != nil || data.Transfer(o.ID) != nil {
		return err
	}
	t, err := data.PlanMove(o)
	if err != nil {
		return err
	}
	if err := data.checkRetained(t.Volume); err != nil && !data.Evacuates(o.From) {
		return err
	}
	t.Identity = o.Identity
	t.Pass = service.TransferPass{Number: 1, Since: x.stamp.Wall}
	for _, moved := range t.Move.Volumes {
		old, _ := x.t.volumes.get(moved.From)
		x.stageVolume(t, moved.To, moved.Name, cmp.Or(old.Origin, old.ID))
	}
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, true)
	return nil
}

// MayStop reports whether a move or an upgrade may begin its final pass. A move would fail a rollout,
// and would interrupt the last backup of a host.
func (d Data) MayStop(t *service.Transfer) bool {
	s := d.v.Service(t.Volume.Key)
	disturbsRollout := t.Kind == service.TransferMove && s != nil && s.Target != 0
	return !disturbsRollout && d.Hold(t.Volume.Key) == "" && len(d.AwaitingLastBackup(t.Volume.Key)) == 0
}

// nextPass advances t, which the caller then stores. The planner stops the instances for a final pass.
func (x *tx) nextPass(t *service.Transfer, number int, final bool) error {
	v := x.view()
	follows := t.Pass.Number > 0 && number == t.Pass.Number+1 && !t.Pass.Final
	if !follows || (final && !DataOf(v).MayStop(t)) {
		return ci.Errorf(ci.Conflict, "%s cannot begin pass %d", describeTransfer(t), number)
	}
	t.Pass = service.TransferPass{Number: number, Final: final, Since: x.stamp.Wall, Previous: x.stamp.Wall.Sub(t.Pass.Since)}
	s := v.Service(t.Volume.Key)
	if !final || s == nil {
		return nil
	}
	for _, volume := range v.VolumesOf(s.Key) {
		x.interruptBackups(service.VolumeRef{Key: s.Key, Name: volume.Name}, "the instance was stopped for "+describeTransfer(t))
	}
	x.putService(editService(s)) // refuses a plan that was made without the hold
	return nil
}

// completeMove swaps all volumes, or returns why it cannot.
func (x *tx) completeMove(t *service.Transfer) (problem string) {
	const changed = "the service's volumes changed meanwhile"
	present := DataOf(x.view()).volumesOn(t.Volume.Key, t.Move.From)
	if !t.Pass.Final || len(present) != len(t.Move.Volumes) {
		return changed
	}
	for i, moved := range t.Move.Volumes {
		if present[i].ID != moved.From || x.stagedVolume(moved.To) == nil {
			return changed
		}
	}
	for i, moved := range t.Move.Volumes {
		x.rebindArchives(present[i], moved.To) // the copy has the same WAL and replication slots
		filled := *x.stagedVolume(moved.To)
		filled.History = present[i].History
		filled.Setup = present[i].Setup
		x.swapIn(filled, movedReason+t.AgentName, t.ID)
	}
	return ""
}
