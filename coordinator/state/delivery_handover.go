package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[HandOverService](9) }

// HandOverService removes a service's former name from an environment. The entry that deletes the last of that service
// and its databases also moves its volumes, passwords, backups and ownership to Key. Until then, neither name can be
// deployed there. It is idempotent. The caller has checked that the actor is an admin, and that From is the former name.
type HandOverService struct {
	Key  service.Key
	From string
	// Release is the ID of the release that will start under the new name.
	Release string
	Note    string `json:",omitempty"`
	// Force stops a service that others call.
	Force bool `json:",omitempty"`
}

// Name returns "service.handover".
func (*HandOverService) Name() string { return "service.handover" }

func (o *HandOverService) apply(x *tx) error {
	v := x.view()
	from := service.Key{Environment: o.Key.Environment, Service: o.From}
	handover := promotion.Handover{From: o.From, To: o.Key.Service}
	if handoverAt(v, o.Key) == handover {
		return nil
	}
	err := o.check(v, from)
	if err != nil {
		return err
	}
	for _, k := range []service.Key{from, o.Key} {
		x.editStage(k, func(s *promotion.Stage) { s.Handover = handover })
	}
	x.record(ci.AuditEntry{Tenant: v.ServiceOwner(o.From), Before: from.String(), After: o.Key.String(), Reason: o.Note}, true)
	if v.Service(from) != nil {
		x.nested(&RemoveService{Key: from, Reason: "it is handed over to " + o.Key.Service, KeepOwned: true})
	}
	x.continueHandover(from)
	return nil
}

func (o *HandOverService) check(v *View, from service.Key) error {
	r := v.Release(o.Release)
	switch {
	case v.Environment(o.Key.Environment) == nil:
		return noEnvironment(o.Key.Environment)
	case r == nil || r.Service != o.Key.Service || o.Key.Sandbox != "":
		return ci.FieldErrorf(ci.NotFound, "release", "service %s has no release %s", o.Key.Service, o.Release)
	case from == o.Key || from.Resource() != "" || v.ServiceOwner(o.From) != r.Tenant:
		return ci.FieldErrorf(ci.NotFound, "from", "tenant %s has no other service %q", r.Tenant, ci.Cut(o.From, maxID))
	case Occupies(v, o.Key):
		return ci.Errorf(ci.Conflict, "%s already runs or has data of its own; remove it and its volumes first", o.Key)
	case hasStacks(v, from):
		return ci.Errorf(ci.Conflict, "%s has AWS resources, which belong to its name and cannot be handed over; "+
			"keep the name, or see `slipway resource rm`", from)
	case !v.GuardOf(r.Tenant, o.Key, &r.File).includes(v.GuardOf(r.Tenant, from)):
		return ci.Errorf(ci.Forbidden, "the data of %s is behind gates that %s lacks; give it the same policies and approvals", from, o.Key.Service)
	}
	err := cmp.Or(checkNoHandover(v, from), checkNoHandover(v, o.Key))
	if err != nil {
		return err
	}
	for _, t := range DataOf(v).TenantTransfers(r.Tenant) {
		if t.Volume.Key.Owner() == from && t.State.Active() && t.Kind != service.TransferVerify {
			return stillRunning(t)
		}
	}
	var callers []string
	for _, d := range v.callersOf(o.From, from.Environment) {
		callers = append(callers, d.Name)
	}
	if len(callers) > 0 && !o.Force {
		return ci.FieldErrorf(ci.Conflict, "force", "%s is a peer of %s, whose calls fail until they name %s; pass --force to accept that",
			from, abridged(callers), o.Key.Service)
	}
	return nil
}

func handoverAt(v *View, k service.Key) promotion.Handover {
	if k.Sandbox != "" {
		return promotion.Handover{}
	}
	return v.Pipeline(k.Service).Stages[k.Environment].Handover
}

// handedOver reports whether another service has received the data of a name in some environment.
func handedOver(v *View, name string) bool {
	for _, other := range v.ServiceNames(v.ServiceOwner(name)) {
		for _, stage := range v.Pipeline(other).Stages {
			if stage.Handover.Done && stage.Handover.From == name {
				return true
			}
		}
	}
	return false
}

// checkNoHandover refuses to change a key whose data is about to move.
func checkNoHandover(v *View, k service.Key) error {
	h := handoverAt(v, k)
	if h.From == "" || h.Done {
		return nil
	}
	return ci.Errorf(ci.Conflict, "%s is being handed over to %s in %s; try again when it has stopped", h.From, h.To, k.Environment)
}

// Occupies reports whether a service is deployed at a key, or has left volumes or AWS resources there.
func Occupies(v *View, k service.Key) bool {
	hasVolume := slices.ContainsFunc(v.Volumes(), func(volume *service.Volume) bool { return volume.Key.Owner() == k })
	return v.Service(k) != nil || hasVolume || hasStacks(v, k)
}

func hasStacks(v *View, k service.Key) bool {
	return slices.ContainsFunc(StacksOf(v).All(), func(s *service.Stack) bool {
		return s.Key.Environment == k.Environment && s.Key.Service == k.Service && !s.Key.Sandboxes
	})
}

// servicesAt returns the service at a key, and its databases.
func servicesAt(v *View, k service.Key) []*service.Service {
	return slices.DeleteFunc(v.ServicesOf(v.ServiceOwner(k.Service)), func(s *service.Service) bool { return s.Key.Owner() != k })
}

// continueHandover completes the handover from a key, if there is one and nothing runs there any more.
func (x *tx) continueHandover(from service.Key) {
	h := handoverAt(x.view(), from)
	if h.From == from.Service && !h.Done && len(servicesAt(x.view(), from)) == 0 {
		x.completeHandover(from, service.Key{Environment: from.Environment, Service: h.To})
	}
}

func (x *tx) completeHandover(from, to service.Key) {
	x.moveData(from, to)
	x.moveBuckets(from, to)
	owned := x.view().holding(from).Owned
	workflowSecrets := x.view().Pipeline(from.Service).Stages[from.Environment].WorkflowSecrets
	// The former name keeps no claim on the secrets that its last service file names.
	released := slices.Concat(x.view().holding(from).Released, x.view().secretsOfRules(from))
	x.putHolding(holding{Key: from, Tenant: x.view().ServiceOwner(from.Service), Released: released})
	x.editStage(from, func(s *promotion.Stage) {
		s.Handover = promotion.Handover{}
		s.WorkflowSecrets = nil
	})
	x.editStage(to, func(s *promotion.Stage) {
		s.Handover = promotion.Handover{From: from.Service, To: to.Service, Done: true}
		s.WorkflowSecrets = workflowSecrets
	})
	x.own(to, owned)
}

// moveData gives the volumes, passwords and backups of a stopped service and its databases to another key.
// Hosts and the bucket know them by their IDs, so no data is copied.
func (x *tx) moveData(from, to service.Key) {
	v := x.view()
	tenant := v.ServiceOwner(from.Service)
	renamed := func(k service.Key) service.Key {
		if k.Resource() == "" {
			return to
		}
		return to.Companion(k.Resource())
	}
	for _, old := range v.Volumes() {
		if old.Key.Owner() == from && old.Tenant == tenant {
			volume := *old
			volume.Key = renamed(old.Key)
			volume.Setup = setupFor(old.Setup, volume.Key)
			x.t.volumes.put(volume.ID, &volume)
			x.changes.touchService(old.Key)
		}
	}
	for _, old := range DataOf(v).DatabasesOf(from) {
		row := *old
		row.Key = renamed(old.Key)
		row.Purpose = old.PasswordPurpose()
		x.t.databases.delete(old.Key.String())
		x.t.databases.put(row.Key.String(), &row)
	}
	for _, old := range DataOf(v).TenantTransfers(tenant) {
		if old.Volume.Key.Owner() == from {
			x.editBackup(old, func(t *service.Transfer) {
				t.Volume.Key = renamed(old.Volume.Key)
				t.Setup = setupFor(old.Setup, t.Volume.Key)
			})
		}
	}
}

// setupFor returns a copy of a setup, which may be nil, whose release belongs to a key.
func setupFor(setup *service.VolumeSetup, k service.Key) *service.VolumeSetup {
	if setup == nil {
		return nil
	}
	out := *setup
	out.Release.Service = k.Service
	out.Release.File.Service = k.Service
	return &out
}

// AfterHandover returns the state that a completed handover from a former name to a key would leave. It changes nothing.
func AfterHandover(v *View, k service.Key, from string, now time.Time) (*View, error) {
	return Simulate(v, ci.System, now, &instantHandover{Key: k, From: from})
}

// instantHandover is a handover that waits for no instance to stop. It is never stored.
type instantHandover HandOverService

// Name returns that of HandOverService.
func (*instantHandover) Name() string { return new(HandOverService).Name() }

func (o *instantHandover) apply(x *tx) error {
	from := service.Key{Environment: o.Key.Environment, Service: o.From}
	x.editStage(from, func(s *promotion.Stage) { s.Handover = promotion.Handover{From: o.From, To: o.Key.Service} })
	for _, s := range servicesAt(x.view(), from) {
		x.deleteService(s)
	}
	x.continueHandover(from)
	return nil
}
