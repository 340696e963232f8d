package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[PutScaleGroup](6)
	addOp[RemoveScaleGroup](6)
	addOp[ReportScaleDriver](6)
	addOp[SampleScaleGroup](6)
	addOp[RefreshScaleGroups](evidenceLevel)
	addOp[ReportUnfitHosts](evidenceLevel)
}

// ScaleGroupsTable is in Changes.Tables after a change of a group or of the state of one of its hosts.
const ScaleGroupsTable = "scalegroup"

const (
	maxScaleDecisions = 30
	scaleHistoryAge   = 24 * time.Hour
	maxScaleSamples   = 24 * 60
	// drainReportedAfter is how long a service or volume may hold a draining host before that is a problem.
	drainReportedAfter = 15 * time.Minute
)

type scaleTables struct {
	scaleGroups  *table[string, *scale.Group]
	scaledHosts  *table[string, *scale.Host]
	scaleHistory *table[string, *scaleHistory]
}

type scaleHistory struct {
	Group   scale.Key
	Samples []scale.Sample
}

var scaleGroupTable = register(tableSpec[string, *scale.Group]{
	name: ScaleGroupsTable, field: func(t *tables) **table[string, *scale.Group] { return &t.scaleGroups },
	less: cmp.Less[string], key: func(g *scale.Group) string { return string(g.Key()) },
	watched: true, survivesRestore: true,
})

var scaleHistoryTable = register(tableSpec[string, *scaleHistory]{
	name: "scalehistory", field: func(t *tables) **table[string, *scaleHistory] { return &t.scaleHistory },
	less: cmp.Less[string], key: func(h *scaleHistory) string { return string(h.Group) },
	survivesRestore: true,
})

// Scaling reads the groups and hosts of pools that scale.
type Scaling struct{ v *View }

// ScalingOf returns the reader for a view.
func ScalingOf(v *View) Scaling { return Scaling{v} }

// Groups returns all groups by key.
func (s Scaling) Groups() []*scale.Group { return rowsOf(s.v.t.scaleGroups) }

// GroupsOf returns a pool's groups by name.
func (s Scaling) GroupsOf(pool string) []*scale.Group {
	return slices.DeleteFunc(s.Groups(), func(g *scale.Group) bool { return g.Pool != pool })
}

// Group returns a group, or nil.
func (s Scaling) Group(key scale.Key) *scale.Group {
	g, _ := s.v.t.scaleGroups.get(string(key))
	return g
}

// Problem returns what an operator must look at in a group, or "".
func (s Scaling) Problem(g *scale.Group) string {
	ofHost := ""
	for _, h := range s.Hosts(g.Key()) {
		ofHost = cmp.Or(ofHost, h.Shortage, s.stuckDrain(h))
		a := s.Unidentified(h)
		if a != nil && (h.Adopted || s.v.Stamp().Wall.Sub(h.Since) >= g.JoinTimeout) {
			return fmt.Sprintf("instance %s has not joined the group, but is not stopped, because agent %s may run on it: "+
				"its agent must be in pool %s and have the tag %s", h.Machine, a.Name, g.Pool, scale.TagInstance)
		}
	}
	return cmp.Or(g.DriverError, g.Failure, g.Unfit, ofHost)
}

func (s Scaling) stuckDrain(h *scale.Host) string {
	overdue := h.State == scale.Draining && s.v.Stamp().Wall.Sub(h.Since) >= drainReportedAfter
	if !overdue || s.Steps(h) > 0 || s.Occupant(h) == "" {
		return ""
	}
	return fmt.Sprintf("host %s cannot stop, because it has %s that does not move: see `slipway service ls`", h.Machine, s.Occupant(h))
}

// Samples returns about a day of a group's history, oldest first.
func (s Scaling) Samples(key scale.Key) []scale.Sample {
	h, ok := s.v.t.scaleHistory.get(string(key))
	if !ok {
		return nil
	}
	return h.Samples
}

// PutScaleGroup creates a group or replaces its settings. It also ends the group's pauses, so an operator
// repeats it after repairing a driver.
type PutScaleGroup struct {
	Pool  string
	Group string
	Spec  scale.Spec
}

// RefreshScaleGroups makes all present hosts of a pool's groups outdated, and ends the groups' pauses.
type RefreshScaleGroups struct {
	Pool  string
	Group string // empty for all
}

// ReportUnfitHosts sets or clears a group's Unfit.
type ReportUnfitHosts struct {
	Group   scale.Key
	Problem string
}

// RemoveScaleGroup retires a group's hosts. The group is deleted with the last of them.
type RemoveScaleGroup struct {
	Group   scale.Key
	Abandon bool
}

// ReportScaleDriver sets or clears a group's DriverError.
type ReportScaleDriver struct {
	Group scale.Key
	Error string
}

// SampleScaleGroup appends to a group's history, in place of any sample that is not older.
type SampleScaleGroup struct {
	Group  scale.Key
	Sample scale.Sample
}

// Name returns "pool.scale".
func (*PutScaleGroup) Name() string { return "pool.scale" }

// Name returns "pool.refresh".
func (*RefreshScaleGroups) Name() string { return "pool.refresh" }

// Name returns "pool.unfit".
func (*ReportUnfitHosts) Name() string { return "pool.unfit" }

// Name returns "pool.unscale".
func (*RemoveScaleGroup) Name() string { return "pool.unscale" }

// Name returns "pool.driver".
func (*ReportScaleDriver) Name() string { return "pool.driver" }

// Name returns "pool.sample".
func (*SampleScaleGroup) Name() string { return "pool.sample" }

func (o *PutScaleGroup) apply(x *tx) error {
	s := ScalingOf(x.view())
	err := cmp.Or(scale.CheckName(o.Group), o.Spec.Check(), o.checkFleet(s))
	if err != nil {
		return err
	}
	g := scale.Group{Pool: o.Pool, Name: o.Group, Spec: o.Spec}
	entry := ci.AuditEntry{Tenant: x.t.pool(o.Pool).owner(), After: string(g.Key()) + ": " + o.Spec.String()}
	old := s.Group(g.Key())
	if old != nil {
		entry.Before = string(g.Key()) + ": " + old.String()
		x.inherit(&g, old)
		if !old.Equal(o.Spec.Shape) {
			g.Generation++
			x.keepStarting(&g, old)
		}
	}
	x.noteDecision(&g, "Settings saved by "+x.actor.Name, false)
	x.putScaleGroup(&g)
	x.record(entry, false)
	return nil
}

// inherit copies what outlasts a change of the settings or a refresh.
func (x *tx) inherit(g, old *scale.Group) {
	g.Decisions = old.Decisions
	g.Round = old.Round + 1
	g.Generation = old.Generation
	if x.keepsEvidence() {
		g.Inherit(old)
	}
}

// keepStarting moves the hosts that have not joined to a new generation of the same size. They get its shape when they join.
func (x *tx) keepStarting(g, old *scale.Group) {
	if !x.keepsEvidence() || g.MilliCPU != old.MilliCPU || g.Memory != old.Memory {
		return
	}
	for _, h := range ScalingOf(x.view()).Hosts(g.Key()) {
		if h.State == scale.Starting && h.Generation == old.Generation {
			kept := *h
			kept.Generation = g.Generation
			x.t.scaledHosts.put(h.ID, &kept)
		}
	}
}

func (o *RefreshScaleGroups) subject(*tables) (ci.TenantID, string, bool) {
	return "", string(scale.KeyOf(o.Pool, o.Group)), true
}

func (o *RefreshScaleGroups) apply(x *tx) error {
	groups := slices.DeleteFunc(ScalingOf(x.view()).GroupsOf(o.Pool), func(g *scale.Group) bool {
		return g.Removing || g.Name != cmp.Or(o.Group, g.Name)
	})
	if len(groups) == 0 {
		return ci.FieldErrorf(ci.NotFound, "group", "there is no group %s to refresh; `slipway pool show` lists a pool's groups",
			scale.KeyOf(o.Pool, cmp.Or(o.Group, "*")))
	}
	for _, old := range groups {
		g := scale.Group{Pool: old.Pool, Name: old.Name, Spec: old.Spec, DriverError: old.DriverError}
		x.inherit(&g, old)
		g.Generation++
		x.noteDecision(&g, "Refresh requested by "+x.actor.Name, false)
		x.putScaleGroup(&g)
		hosts := scale.Plural(len(ScalingOf(x.view()).Hosts(g.Key())), "host")
		x.record(ci.AuditEntry{Tenant: x.t.pool(g.Pool).owner(), After: fmt.Sprintf("%s: replace %s", g.Key(), hosts)}, false)
	}
	return nil
}

func (o *ReportUnfitHosts) apply(x *tx) error {
	old := ScalingOf(x.view()).Group(o.Group)
	if old == nil {
		return nil
	}
	g := *old
	g.Unfit = ci.Cut(o.Problem, scale.MaxText)
	if old.Unfit == "" && o.Problem != "" {
		x.noteDecision(&g, "Unsuitable host: "+o.Problem, true)
	}
	x.putScaleGroup(&g)
	return nil
}

// checkFleet refuses settings that conflict with the existing groups, hosts or agents.
func (o *PutScaleGroup) checkFleet(s Scaling) error {
	if o.Pool == "" || s.v.Pool(o.Pool) == nil {
		return ci.FieldErrorf(ci.NotFound, "pool", "there is no pool %q; `slipway pool create` creates one", o.Pool)
	}
	key := scale.KeyOf(o.Pool, o.Group)
	old := s.Group(key)
	if old == nil && len(s.Groups()) >= scale.MaxGroups {
		return ci.Errorf(ci.Exhausted, "cannot add group %s: the cluster has reached the limit of %d groups", key, scale.MaxGroups)
	}
	hasMachines := slices.ContainsFunc(s.Hosts(key), func(h *scale.Host) bool { return h.Machine != "" })
	if hasMachines && (!old.SameMachines(o.Spec.Driver) || old.SingleUse != o.Spec.SingleUse) {
		return ci.Errorf(ci.Conflict, "cannot change the driver or --single-use of group %s while it has hosts: "+
			"add another group, or first run `slipway pool unscale %s --group %s`", key, o.Pool, o.Group)
	}
	for _, other := range s.Groups() {
		if o.Spec.NamesMachines() && other.Key() != key && other.SameMachines(o.Spec.Driver) {
			return ci.FieldErrorf(ci.Conflict, "asg", "group %s already uses the Auto Scaling group %s", other.Key(), o.Spec.ASG)
		}
	}
	if !closesPool(o.Spec) || s.closed(o.Pool) {
		return nil
	}
	for _, a := range s.v.Agents() {
		if a.Pool == o.Pool && a.State != ci.AgentGone && s.HostOf(a.ID) == nil {
			return ci.Errorf(ci.Conflict, "a pool with single-use instances runs steps only on the hosts of its groups, "+
				"and agent %s is in none: use a new pool, or remove the agent", a.Name)
		}
	}
	return nil
}

// closesPool reports whether only the hosts of groups may run steps in the pool. Instances share the pool's
// join token, so any other agent might be a single-use instance that has not been recognized.
func closesPool(spec scale.Spec) bool { return spec.SingleUse && spec.SharesJoinToken() }

func (s Scaling) closed(pool string) (closed bool) {
	s.v.t.scaleGroups.scan(func(_ string, g *scale.Group) bool {
		closed = g.Pool == pool && closesPool(g.Spec)
		return !closed
	})
	return closed
}

func (o *RemoveScaleGroup) apply(x *tx) error {
	old := ScalingOf(x.view()).Group(o.Group)
	if old == nil {
		return ci.FieldErrorf(ci.NotFound, "group", "there is no group %s; `slipway pool show` lists a pool's groups", o.Group)
	}
	g := *old
	g.Removing = true
	g.Abandon = o.Abandon
	x.noteDecision(&g, "Removal requested by "+x.actor.Name, false)
	x.putScaleGroup(&g)
	entry := ci.AuditEntry{Tenant: x.t.pool(g.Pool).owner(), Before: string(o.Group) + ": " + g.String()}
	if o.Abandon {
		entry.Reason = "its machines are abandoned"
	}
	x.record(entry, false)
	return nil
}

func (o *ReportScaleDriver) apply(x *tx) error {
	old := ScalingOf(x.view()).Group(o.Group)
	if old == nil {
		return nil
	}
	g := *old
	g.DriverError = ci.Cut(o.Error, scale.MaxText)
	if old.DriverError == "" && o.Error != "" {
		x.noteDecision(&g, "Driver error: "+o.Error, true)
	}
	x.putScaleGroup(&g)
	return nil
}

func (o *SampleScaleGroup) apply(x *tx) error {
	s := ScalingOf(x.view())
	if s.Group(o.Group) == nil {
		return nil
	}
	samples := slices.DeleteFunc(slices.Clone(s.Samples(o.Group)), func(old scale.Sample) bool { return !old.At.Before(o.Sample.At) })
	samples = append(samples, o.Sample)
	samples = samples[max(len(samples)-maxScaleSamples, 0):]
	// The last of the old samples still holds at the start of the period.
	for len(samples) > 1 && x.stamp.Wall.Sub(samples[1].At) > scaleHistoryAge {
		samples = samples[1:]
	}
	x.t.scaleHistory.put(string(o.Group), &scaleHistory{Group: o.Group, Samples: samples})
	return nil
}

// putScaleGroup stores a changed copy of a group, or deletes the group if its removal is complete.
func (x *tx) putScaleGroup(g *scale.Group) {
	key := string(g.Key())
	if g.Removing && len(ScalingOf(x.view()).Hosts(g.Key())) == 0 {
		x.t.scaleGroups.delete(key)
		x.t.scaleHistory.delete(key)
		return
	}
	x.t.scaleGroups.put(key, g)
}

func (x *tx) noteDecision(g *scale.Group, text string, failed bool) {
	kept := g.Decisions[max(len(g.Decisions)+1-maxScaleDecisions, 0):]
	g.Decisions = append(slices.Clone(kept), scale.Decision{At: x.stamp.Wall, Text: ci.Cut(text, scale.MaxText), Failed: failed})
}
