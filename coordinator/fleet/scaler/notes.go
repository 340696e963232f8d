package scaler

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// throttledAfter is how long a driver may be throttled before that is reported.
	throttledAfter = time.Minute
	// stuckAfter is how long a stopped machine may stay in the list before that is reported.
	stuckAfter = 10 * time.Minute
	// hungAfter is the least time after which a start counts as hung. It must also take twice as long as any that has worked.
	hungAfter = 20 * time.Second
)

// notes has the timers and the results of driver calls. They last for one term, so each of a new
// leader's timeouts starts again. Its methods are safe for concurrent use.
type notes struct {
	mu     sync.Mutex
	groups map[scale.Key]*groupNotes
	hosts  map[string]*hostNotes

	bucketFailed time.Time // when the leader last could not use the bucket
}

type groupNotes struct {
	opened       scale.Driver
	driver       scale.Machines
	round        tracked[int]
	wokenRound   tracked[int]
	failing      tracked[bool] // its list or resize
	slowestStart time.Duration
	slowestStop  time.Duration
	// usedAt[i] is the last time when more than i hosts were in use.
	usedAt []time.Time
}

// peak records how many hosts are in use, and returns the largest such number within the window.
func (g *groupNotes) peak(hosts []scale.Status, window time.Duration) int {
	var usedAt []time.Time
	for _, h := range hosts {
		// IdleFor is also zero after a step that was too short to be seen.
		inUse := h.Occupied() || h.Needed || (h.State == scale.Ready && h.IdleFor == 0)
		if inUse {
			usedAt = append(usedAt, time.Now())
		}
	}
	for i, at := range g.usedAt {
		if i >= len(usedAt) && time.Since(at) < window {
			usedAt = append(usedAt, at)
		}
	}
	g.usedAt = usedAt
	return len(usedAt)
}

type hostNotes struct {
	state       tracked[scale.State]
	wokenState  scale.State
	idle        tracked[idleness]
	faulty      tracked[bool]
	firstSeen   time.Time
	silent      bool
	wokenSilent bool
	replaced    bool

	calledAt    time.Time
	cancelStart context.CancelFunc // nil unless a start is in progress

	unlisted  tracked[bool]
	listedAt  time.Time // when the latest list began
	leaving   bool
	disproved bool
	withdrawn bool // its request has been taken back from the driver

	triedAt   time.Time // the end of the first stop
	stoppedAt time.Time // the end of the latest successful stop
	stopBegan time.Time // the beginning of that stop
	confirmed time.Time // stopBegan, if the latest list began after that stop
	stopErr   error
	stop      *stopCall // nil unless one is in progress
}

type stopCall struct {
	began  time.Time
	round  int // the group's at that time
	cancel context.CancelFunc
}

type idleness struct {
	idle     bool
	occupied bool
	fence    uint64
}

// tracked is a value with the time of its last change.
type tracked[T comparable] struct {
	value T
	since time.Time
}

// set returns how long the value has been the same.
func (t *tracked[T]) set(value T) time.Duration {
	if t.since.IsZero() || t.value != value {
		t.value = value
		t.since = time.Now()
		return 0
	}
	return time.Since(t.since)
}

func newNotes() *notes {
	return &notes{groups: map[scale.Key]*groupNotes{}, hosts: map[string]*hostNotes{}}
}

func entry[K comparable, V any](m map[K]*V, key K) *V {
	if m[key] == nil {
		m[key] = new(V)
	}
	return m[key]
}

// prune drops the notes of deleted groups and hosts.
func (n *notes) prune(current func() state.Scaling) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := current()
	maps.DeleteFunc(n.groups, func(key scale.Key, _ *groupNotes) bool { return s.Group(key) == nil })
	maps.DeleteFunc(n.hosts, func(id string, _ *hostNotes) bool { return s.Host(id) == nil })
}

func (n *notes) driver(g *scale.Group, open func(*scale.Group) scale.Machines) scale.Machines {
	n.mu.Lock()
	defer n.mu.Unlock()
	group := entry(n.groups, g.Key())
	if group.opened != g.Driver {
		group.opened = g.Driver
		group.driver = open(g)
	}
	return group.driver
}

// isNewRound is true once for each group, failure and change of settings.
func (n *notes) isNewRound(g *scale.Group) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return entry(n.groups, g.Key()).wokenRound.set(g.Round) == 0
}

// isNewState is true once for each state of a host.
func (n *notes) isNewState(h *scale.Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := entry(n.hosts, h.ID)
	isNew := host.wokenState != h.State
	host.wokenState = h.State
	return isNew
}

// isNewSilence is true once each time that a host's agent stops responding.
func (n *notes) isNewSilence(h *scale.Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := entry(n.hosts, h.ID)
	isNew := host.silent && !host.wokenSilent
	host.wokenSilent = host.silent
	return isNew
}

// isChanging reports whether a host's machine may soon appear in the list or leave it.
func (n *notes) isChanging(h *scale.Host) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := entry(n.hosts, h.ID)
	newlySilent := host.silent && time.Since(host.faulty.since) < scale.UnhealthyAfter
	return h.State == scale.Starting || h.State == scale.Stopping || newlySilent
}

func (n *notes) beginStart(h *scale.Host, cancel context.CancelFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := entry(n.hosts, h.ID)
	host.calledAt = time.Now()
	host.cancelStart = cancel
}

func (n *notes) endStart(h *scale.Host, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := n.hosts[h.ID]
	if host == nil { // it was abandoned
		return
	}
	host.cancelStart = nil
	if err == nil {
		group := entry(n.groups, h.Group)
		group.slowestStart = max(group.slowestStart, time.Since(host.calledAt))
	}
}

// cancelHung ends the hung starts of hosts that are no longer wanted, so that their stops can follow.
// It also ends the overdue stops of a driver that may have been repaired, so that they are repeated.
func (n *notes) cancelHung(s scale.Situation) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range s.Hosts {
		cancel := entry(n.hosts, h.ID).cancelStart
		overdue := h.Start == scale.Hung || s.Group.Abandon
		if cancel != nil && h.State == scale.Stopping && overdue {
			cancel()
		}
		stop := n.overdueStop(h.Host)
		if stop != nil && stop.round != s.Group.Round && s.Group.Failure == "" {
			stop.cancel()
		}
	}
}

// recordReplacement lets each stranded host cause one request, in case its instances do not fit the new host either.
func (n *notes) recordReplacement(s scale.Situation, changes []scale.Change) {
	if !slices.ContainsFunc(changes, func(c scale.Change) bool { return c.Cause == scale.ForInstances }) {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	stranded := s.Hosts[slices.IndexFunc(s.Hosts, s.Stranded)]
	entry(n.hosts, stranded.ID).replaced = true
}

func (n *notes) beginStop(g *scale.Group, h *scale.Host, cancel context.CancelFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	entry(n.hosts, h.ID).stop = &stopCall{began: time.Now(), round: g.Round, cancel: cancel}
}

// overdueStop returns a host's stop if it takes much longer than the group's others, or nil. It needs the lock.
func (n *notes) overdueStop(h *scale.Host) *stopCall {
	stop := entry(n.hosts, h.ID).stop
	limit := max(scale.OverdueAfter, 2*entry(n.groups, h.Group).slowestStop)
	if stop == nil || time.Since(stop.began) < limit {
		return nil
	}
	return stop
}

func (n *notes) recordStop(h *scale.Host, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	host := entry(n.hosts, h.ID)
	if err == nil && host.stop != nil {
		group := entry(n.groups, h.Group)
		group.slowestStop = max(group.slowestStop, time.Since(host.stop.began))
		host.stopBegan = host.stop.began
	}
	host.stop = nil
	host.stopErr = err
	host.triedAt = cmp.Or(host.triedAt, time.Now())
	if err == nil {
		host.stoppedAt = time.Now()
	}
}

func (n *notes) stoppedWithin(h *scale.Host, d time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(entry(n.hosts, h.ID).stoppedAt) < d
}

// recordList notes a list for the hosts as they were before it began.
func (n *notes) recordList(hosts []*scale.Host, listing scale.Listing, began time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range hosts {
		beingCreated := h.State == scale.Starting && h.Machine == h.ID && h.Returned == 0
		if h.Machine == "" || beingCreated {
			continue
		}
		host := entry(n.hosts, h.ID)
		host.listedAt = began
		host.unlisted.set(!slices.Contains(listing.Machines, h.Machine))
		host.leaving = slices.Contains(listing.Leaving, h.Machine)
		host.confirmed = time.Time{}
		if !began.Before(host.stoppedAt) {
			host.confirmed = host.stopBegan
		}
	}
}

// recordResize notes that the driver's size no longer includes the canceled requests among hosts.
func (n *notes) recordResize(hosts []*scale.Host) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range hosts {
		entry(n.hosts, h.ID).withdrawn = h.State == scale.Stopping && h.Machine == ""
	}
}

// driverProblem returns the group's DriverError after a list or resize that has ended with err.
func (n *notes) driverProblem(g *scale.Group, hosts []*scale.Host, err error) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	failingFor := entry(n.groups, g.Key()).failing.set(err != nil)
	if isThrottled(err) && failingFor < throttledAfter {
		return g.DriverError
	}
	if err != nil {
		return ci.Cut(err.Error(), scale.MaxText)
	}
	for _, h := range hosts {
		host := entry(n.hosts, h.ID)
		if host.stopErr != nil {
			return ci.Cut(host.stopErr.Error(), scale.MaxText)
		}
		if n.overdueStop(h) != nil {
			return fmt.Sprintf("the driver's stop of %s has not returned; it is repeated after %s", h.Machine, stopTimeout)
		}
		remains := !host.triedAt.IsZero() && !host.unlisted.value && !host.leaving
		if remains && time.Since(host.triedAt) >= stuckAfter {
			return fmt.Sprintf("the driver still lists %s more than %s after its stop", h.Machine, stuckAfter)
		}
	}
	return ""
}

// bucketOutage reports whether the bucket has failed for the leader so recently that hosts may not have tried it again.
func (n *notes) bucketOutage(problem error) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if problem != nil {
		n.bucketFailed = time.Now()
	}
	return time.Since(n.bucketFailed) < scale.SettleTime
}

// observe updates a group's timers, and returns the input for its decisions.
func (n *notes) observe(v *state.View, g *scale.Group, forecast scale.Forecast, bucketOutage bool) scale.Situation {
	n.mu.Lock()
	defer n.mu.Unlock()
	group := entry(n.groups, g.Key())
	newRound := group.round.value != g.Round
	situation := scale.Situation{Group: g, Demand: forecast.Demand[g.Key()], SinceFailure: group.round.set(g.Round)}
	for _, h := range state.ScalingOf(v).Hosts(g.Key()) {
		status := statusOf(v, g, h)
		status.Needed = forecast.Needed[h.ID]
		status.InTheWay = forecast.InTheWay[h.ID]
		status.Irreplaceable = forecast.Irreplaceable[h.ID]
		if bucketOutage && status.Fault != "" && lacksBucket(v, h) {
			// Another host would do no better, so this one waits for the steps that wait for it.
			status.Fault = ""
			demand := forecast.Demand[g.Key()]
			status.Needed = status.Needed || demand != scale.Demand{}
			situation.Demand = scale.Demand{Steps: demand.Steps}
		}
		now := idleness{idle: h.State == scale.Ready && status.Steps == 0 && !status.Needed, occupied: status.Occupied()}
		for _, agent := range h.Agents {
			now.fence += forecast.LastFence[agent]
		}
		host := entry(n.hosts, h.ID)
		host.replaced = host.replaced && !newRound
		host.complete(&status, now)
		if status.Start == scale.Calling && time.Since(host.calledAt) >= max(hungAfter, 2*group.slowestStart) {
			status.Start = scale.Hung
		}
		status.Stops.Overdue = status.Stops.Overdue || n.overdueStop(h) != nil
		situation.Hosts = append(situation.Hosts, status)
	}
	situation.Peak = group.peak(situation.Hosts, g.Idle)
	return situation
}

// complete adds the durations and the driver's results to a status.
func (host *hostNotes) complete(s *scale.Status, now idleness) {
	s.InState = host.state.set(s.State)
	idleFor := host.idle.set(now)
	if now.idle {
		s.IdleFor = idleFor
	}
	faultFor := host.faulty.set(s.Fault != "")
	if s.Fault != "" {
		s.FaultFor = faultFor
	}
	if host.unlisted.value {
		s.UnlistedFor = host.listedAt.Sub(host.unlisted.since)
	}
	host.disproved = host.unlisted.value && (host.disproved || s.DisprovesList())
	host.silent = s.Agent == scale.Silent
	host.firstSeen = cmp.Or(host.firstSeen, time.Now())
	s.Listed = host.listEntry()
	s.WatchedFor = max(host.listedAt.Sub(host.firstSeen), 0)
	if host.cancelStart != nil {
		s.Start = scale.Calling
	}
	s.Replaced = host.replaced
	s.Stops = scale.Stops{
		Overdue:        !host.triedAt.IsZero() && host.listedAt.Sub(host.triedAt) >= scale.OverdueAfter,
		Succeeded:      !host.confirmed.IsZero(),
		SucceededAfter: max(host.confirmed.Sub(host.firstSeen), 0),
	}
}

func (host *hostNotes) listEntry() scale.ListEntry {
	switch {
	case host.withdrawn:
		return scale.Withdrawn
	case host.disproved:
		return scale.Disproved
	case host.unlisted.value:
		return scale.Unlisted
	case host.leaving:
		return scale.Leaving
	}
	return scale.Present
}
