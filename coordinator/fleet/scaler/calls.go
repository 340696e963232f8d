package scaler

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	listTimeout = time.Minute
	stopTimeout = 5 * time.Minute
	// A group is listed at listBusy while hosts start, stop or are silent, and otherwise at listQuiet. listPause is the minimum between lists.
	listBusy  = 3 * time.Second
	listQuiet = 30 * time.Second
	listPause = 500 * time.Millisecond
	// stopAgain is when a stop is repeated for a machine that is still listed.
	stopAgain = 30 * time.Second
)

// syncHost calls a Starter for one host.
func (t *term) syncHost(ctx context.Context, hostID string) (reconcile.Result, error) {
	s := t.scaling()
	h := s.Host(hostID)
	if h == nil {
		return reconcile.Done, nil
	}
	g := s.Group(h.Group)
	driver, ok := t.notes.driver(g, t.Open).(scale.Starter)
	switch {
	case !ok:
		return reconcile.Done, nil
	case h.State == scale.Starting && h.Returned == 0 && !h.Adopted:
		return reconcile.Done, t.start(ctx, g, driver, h)
	case h.State == scale.Stopping:
		err := t.stop(ctx, g, driver, h)
		t.groups.Add(h.Group)
		return reconcile.After(stopAgain), err
	}
	return reconcile.Done, nil
}

// start calls the driver with a new token, because the state has only the hashes of earlier ones.
func (t *term) start(ctx context.Context, g *scale.Group, driver scale.Starter, h *scale.Host) error {
	secret, hash := t.NewToken()
	begin := h.Change(scale.BeginStart, "")
	begin.Token = ci.TokenID(id.New())
	begin.TokenHash = hash
	err := t.change(ctx, h.Group, begin)
	if err != nil {
		return err
	}
	if t.View().JoinToken(begin.Token) == nil {
		return nil // the host has joined or is no longer wanted
	}
	call, cancel := context.WithTimeout(ctx, g.JoinTimeout)
	defer cancel()
	t.notes.beginStart(h, cancel)
	err = driver.Start(call, h.Machine, secret)
	t.notes.endStart(h, err)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	changes := []scale.Change{h.Change(scale.EndStart, "")}
	if err != nil {
		changes = append(changes, h.Fail(scale.Stop, err.Error()))
	}
	return t.change(ctx, h.Group, changes...)
}

func (t *term) stop(ctx context.Context, g *scale.Group, driver scale.Machines, h *scale.Host) error {
	timeout := stopTimeout
	if g.NamesMachines() { // the group's other calls wait for this one
		timeout = listTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	t.notes.beginStop(g, h, cancel)
	err := driver.Stop(ctx, h.Machine)
	t.notes.recordStop(h, err)
	return err
}

// syncGroup compares a group with its driver's list, and records the driver's errors.
func (t *term) syncGroup(ctx context.Context, key scale.Key) (reconcile.Result, error) {
	g := t.scaling().Group(key)
	if g == nil {
		return reconcile.Done, nil
	}
	err := t.compare(ctx, g)
	if ctx.Err() != nil {
		return reconcile.Done, ctx.Err()
	}
	t.replan()
	hosts := t.scaling().Hosts(key)
	problem := t.notes.driverProblem(g, hosts, err)
	if problem != g.DriverError {
		err = errors.Join(err, t.propose(ctx, &state.ReportScaleDriver{Group: key, Error: problem}))
	}
	if err != nil {
		if problem != "" { // another group can take the demand of open requests
			err = errors.Join(err, t.change(ctx, key, scale.Match(hosts, scale.Listing{Refusal: problem}, nil)...))
		}
		return reconcile.Done, err
	}
	retry.Pause(ctx, listPause)
	if slices.ContainsFunc(hosts, t.notes.isChanging) {
		return reconcile.After(listBusy), nil
	}
	return reconcile.After(listQuiet), nil
}

func (t *term) compare(ctx context.Context, g *scale.Group) error {
	v := t.View()
	driver := t.notes.driver(g, t.Open)
	before := state.ScalingOf(v).Hosts(g.Key())
	began := time.Now()
	call, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	listing, err := driver.List(call)
	if err != nil {
		return err
	}
	current := t.scaling().Group(g.Key())
	if current == nil || current.Driver != g.Driver {
		return nil // the list is that of another driver
	}
	t.notes.recordList(before, listing, began)

	resizer, resizes := driver.(scale.Resizer)
	if resizes {
		return t.resize(ctx, current, resizer, listing)
	}
	prefix := scale.IDPrefix(v.Cluster().ID, g.Key())
	listing.Machines = slices.DeleteFunc(listing.Machines, func(machine string) bool { return !scale.HasPrefix(machine, prefix) })
	return t.change(ctx, g.Key(), scale.Match(before, listing, func(machine string) string { return machine })...)
}

// resize gives the listed machines their hosts, sets the size, and then stops machines, which lowers it.
func (t *term) resize(ctx context.Context, g *scale.Group, driver scale.Resizer, listing scale.Listing) error {
	if listing.Desired <= len(listing.Machines)-len(listing.Leaving) {
		listing.Refusal = "" // nothing is outstanding, so it is not about the open requests
	}
	changes := scale.Match(t.scaling().Hosts(g.Key()), listing, func(string) string { return newHostID(t.View(), g) })
	err := t.change(ctx, g.Key(), changes...)
	if err != nil {
		return err
	}
	hosts := t.scaling().Hosts(g.Key())
	var stopping []*scale.Host
	for _, h := range hosts {
		if h.State != scale.Stopping || h.Machine == "" || t.scaling().Unidentified(h) != nil {
			continue
		}
		stays := slices.Contains(listing.Machines, h.Machine) && !slices.Contains(listing.Leaving, h.Machine)
		switch {
		case !t.notes.stoppedWithin(h, stopAgain):
			stopping = append(stopping, h)
		case stays: // the list lags, and counting the machine would replace it
			listing.Leaving = append(listing.Leaving, h.Machine)
		}
	}
	size := scale.Size(g, hosts, listing)
	if size != listing.Desired {
		call, cancel := context.WithTimeout(ctx, listTimeout)
		defer cancel()
		err = driver.Resize(call, size)
	} else {
		t.notes.recordResize(hosts)
	}
	for _, h := range stopping {
		stopErr := t.stop(ctx, g, driver, h) // driverProblem reports it
		if isThrottled(stopErr) {
			return stopErr
		}
	}
	return err
}

func isThrottled(err error) bool { return err != nil && ci.KindOf(err) == ci.Unavailable }
