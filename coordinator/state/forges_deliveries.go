package state

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[AddDelivery](3) }

// The limits of deliveries. The oldest finished ones are dropped.
const (
	MaxPendingDeliveries = 2000   // of one link
	MaxKeptDeliveries    = 1000   // finished, of one link
	maxKeptInCluster     = 20_000 // finished, of all links
	maxOutcome           = 60     // lines
	maxLine              = 500    // bytes
)

// DeliveriesTable names the deliveries in Changes.Tables.
const DeliveriesTable = "delivery"

// The indexes of the deliveries table.
const (
	deliveriesPending = 0 // the key
	deliveriesDone    = 1 // the key
	deliveriesByAge   = 2 // sequence number and key, of the finished
	deliveriesByID    = 3 // link, the forge's ID
)

var deliveryTable = register(tableSpec[string, *ci.Delivery]{
	name: DeliveriesTable, field: func(t *tables) **table[string, *ci.Delivery] { return &t.deliveries },
	less: cmp.Less[string], key: deliveryKey, watched: true,
	indexes: indexed(func(d *ci.Delivery, emit func(string)) {
		if !d.Done {
			emit(deliveryKey(d))
		}
	}, func(d *ci.Delivery, emit func(string)) {
		if d.Done {
			emit(deliveryKey(d))
		}
	}, func(d *ci.Delivery, emit func(string)) {
		if d.Done {
			emit(join(sortable(ci.ClusterTime(d.Seq)), deliveryKey(d)))
		}
	}, func(d *ci.Delivery, emit func(string)) {
		if d.ID != "" {
			emit(join(string(d.Repo), d.ID, deliveryKey(d)))
		}
	}),
})

func deliveryKey(d *ci.Delivery) string {
	return join(string(d.Repo), sortable(ci.ClusterTime(d.Seq)))
}

// AddDelivery stores a verified webhook delivery for the leader to process, unless it is
// already Done. It does nothing if the link still has a delivery with the same ID.
type AddDelivery struct{ Delivery ci.Delivery }

// Name returns "repo.deliver".
func (*AddDelivery) Name() string { return "repo.deliver" }

func (o *AddDelivery) apply(x *tx) error {
	d := o.Delivery
	r, err := x.repo(d.Repo)
	if err != nil {
		return err
	}
	if d.ID != "" && len(keysUnder(x.t.deliveries.indexes[deliveriesByID], join(string(r.ID), d.ID)+sep)) > 0 {
		return nil
	}
	if d.Done {
		d.Seq = 0
		x.finishDelivery(r.ID, d)
	} else if !x.addPending(d) {
		return ci.BackPressuref("%s has %d deliveries that wait to be processed;", r, MaxPendingDeliveries)
	}
	x.notePush(r, &d)
	return nil
}

// addPending reports false if the link has too many pending deliveries.
func (x *tx) addPending(d ci.Delivery) bool {
	if len(keysUnder(x.t.deliveries.indexes[deliveriesPending], string(d.Repo)+sep)) >= MaxPendingDeliveries {
		return false
	}
	d.Seq, d.At, d.Done = x.nextDelivery(), x.stamp.Wall, false
	x.t.deliveries.put(deliveryKey(&d), &d)
	return true
}

func (x *tx) nextDelivery() uint64 {
	x.t.meta.Deliveries++
	return x.t.meta.Deliveries
}

func (x *tx) finishDelivery(id ci.RepoID, d ci.Delivery) {
	d.Repo = id
	if d.Seq == 0 {
		d.Seq, d.At = x.nextDelivery(), x.stamp.Wall
	} else if old, ok := x.t.deliveries.get(deliveryKey(&d)); !ok || old.Done {
		return
	}
	d.Done, d.Outcome = true, slices.Clone(d.Outcome[:min(len(d.Outcome), maxOutcome)])
	for i, line := range d.Outcome {
		d.Outcome[i] = ci.Cut(line, maxLine)
	}
	t := x.t.deliveries
	t.put(deliveryKey(&d), &d)
	if done := keysUnder(t.indexes[deliveriesDone], string(id)+sep); len(done) > historylimit.Rows(MaxKeptDeliveries) {
		t.delete(done[0])
	}
	if byAge := t.indexes[deliveriesByAge]; byAge.set.Len() > maxKeptInCluster {
		oldest, _ := firstKey(byAge, "")
		t.delete(afterTime(oldest))
	}
}

// maxChain bounds how many runs can start one another through on.workflow.
const maxChain = 5

// notifyListeners queues a delivery for each workflow that waits for the end of r. Any
// API caller can submit a workflow of any name, so only protected runs count.
func (x *tx) notifyListeners(r *ci.Run) {
	if r.Trust != ci.TrustProtected {
		return
	}
	for _, repo := range x.t.reposBy(reposByUpstream, string(r.Tenant), r.Workflow.Name) {
		if repo.Tenant != r.Tenant && !slices.Contains(repo.Upstreams, r.Tenant) {
			continue
		}
		last := ""
		for _, l := range repo.Listeners {
			if l.File == last || l.On.Tenant != r.Tenant || l.On.Workflow != r.Workflow.Name || !slices.Contains(l.On.States, r.State) {
				continue
			}
			if l.Local && repo.ID != r.Trigger.Repo {
				continue
			}
			last = l.File
			d := ci.Delivery{
				Repo: repo.ID, Kind: ci.DeliveryWorkflow, Event: "workflow " + r.Workflow.Name + " " + string(r.State),
				Run: r.ID, File: l.File, Depth: r.Trigger.Depth,
			}
			if d.Depth >= maxChain {
				d.Outcome = []string{l.File + ": not started: too many workflows have started one another; check on.workflow for a cycle"}
			} else if !x.addPending(d) {
				d.Outcome = []string{l.File + ": not started: too many deliveries wait to be processed"}
			}
			if d.Outcome != nil {
				x.finishDelivery(repo.ID, d)
			}
		}
	}
}

func keysUnder(x index, prefix string) (keys []string) {
	x.ascend(prefix, func(s string) bool { keys = append(keys, s); return true })
	return keys
}

func firstKey(x index, prefix string) (key string, found bool) {
	x.ascend(prefix, func(s string) bool { key, found = s, true; return false })
	return key, found
}

// Deliveries returns the deliveries of a link, oldest first.
func (v *View) Deliveries(id ci.RepoID) []*ci.Delivery {
	_, rows := repoRows(v.t.deliveries, id)
	return rows
}

// PendingDeliveries returns the unprocessed deliveries of a link, oldest first.
func (v *View) PendingDeliveries(id ci.RepoID) (pending []*ci.Delivery) {
	for _, key := range keysUnder(v.t.deliveries.indexes[deliveriesPending], string(id)+sep) {
		d, _ := v.t.deliveries.get(key)
		pending = append(pending, d)
	}
	return pending
}

// HasPendingDelivery reports whether PendingDeliveries would return any.
func (v *View) HasPendingDelivery(id ci.RepoID) bool {
	_, found := firstKey(v.t.deliveries.indexes[deliveriesPending], string(id)+sep)
	return found
}
