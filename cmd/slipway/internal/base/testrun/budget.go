package main

import (
	"cmp"
	"maps"
	"slices"
)

// margin is how much longer than its estimate a check may take, and still end by the deadline.
const margin = 1.25

// need is work that precedes a check, and that checks share: a set-up step, or the compilation of one package.
type need struct {
	name string
	// The cost is units times the row of the table.
	row   string
	units float64
}

// estimator predicts durations on this machine, in seconds.
type estimator struct {
	costs    costTable
	slowdown float64
	workers  int
	// done has the names of the needs that are already met.
	done map[string]bool
}

func (e estimator) duration(j *job) float64 { return e.costs.of(j.check) * e.slowdown }

// load is the time by which a job lengthens a run that keeps all workers busy.
func (e estimator) load(j *job) float64 {
	return e.duration(j) * float64(j.slots(e.workers)) / float64(e.workers)
}

// canFinish decides whether a job may start.
func (e estimator) canFinish(j *job, secondsLeft float64) bool {
	return margin*e.duration(j) <= secondsLeft
}

// isReady reports whether all needs of a job are met.
func (e estimator) isReady(j *job) bool {
	return !slices.ContainsFunc(j.needs, func(n need) bool { return !e.done[n.name] })
}

// batch is a set of jobs that run together, after all of their needs.
type batch struct {
	estimator
	jobs    []*job
	planned map[*job]bool
	// met has the needs that are done, or that a job of the batch pays for.
	met       map[string]bool
	preparing float64
	running   float64
	longest   *job
}

func (e estimator) newBatch() *batch {
	b := &batch{estimator: e, planned: map[*job]bool{}, met: map[string]bool{}}
	maps.Copy(b.met, e.done)
	return b
}

func (b *batch) seconds() float64 { return b.preparing + b.running }

// preparation is the cost of the needs that a job would add.
func (b *batch) preparation(j *job) float64 {
	seconds := 0.0
	for _, n := range j.needs {
		if !b.met[n.name] {
			seconds += n.units * b.costs.of(n.row) * b.slowdown
		}
	}
	return seconds
}

func (b *batch) longestWith(j *job) *job {
	if b.longest != nil && b.duration(b.longest) > b.duration(j) {
		return b.longest
	}
	return j
}

func (b *batch) add(j *job) {
	b.preparing += b.preparation(j)
	b.running += b.load(j)
	b.longest = b.longestWith(j)
	b.jobs = append(b.jobs, j)
	b.planned[j] = true
	for _, n := range j.needs {
		b.met[n.name] = true
	}
}

// offer adds a job if the batch then takes at most limit, and each of its jobs can still finish in the time left.
func (b *batch) offer(j *job, limit, secondsLeft float64) bool {
	if b.planned[j] {
		return false
	}
	preparing := b.preparing + b.preparation(j)
	if preparing+b.running+b.load(j) > limit || !b.canFinish(b.longestWith(j), secondsLeft-preparing) {
		return false
	}
	b.add(j)
	return true
}

// choose fills the time left with the best pending jobs, and returns them in the order of their rank.
//
// Large changes touch most features, whose tests alone would fill any budget. The rotation therefore gets a share
// of the time that the changed tests leave. Its first check may take twice that, or the longest would never run.
func choose(r ranking, pending map[*job]bool, e estimator, secondsLeft, rotationShare float64) *batch {
	b := e.newBatch()
	offerAll := func(jobs []*job, limit float64) {
		for _, j := range jobs {
			if pending[j] {
				b.offer(j, limit, secondsLeft)
			}
		}
	}
	offerAll(r.first, secondsLeft)
	if rotationShare > 0 {
		used := b.seconds()
		reserved := rotationShare * (secondsLeft - used)
		for _, j := range r.rotation {
			if pending[j] && b.offer(j, min(used+2*reserved, secondsLeft), secondsLeft) {
				break
			}
		}
		offerAll(r.rotation, used+reserved)
	}
	offerAll(r.related, secondsLeft)
	offerAll(r.rotation, secondsLeft)
	b.jobs = r.ordered(b.planned)
	return b
}

// ordered returns the jobs of a set, best first.
func (r ranking) ordered(set map[*job]bool) []*job {
	left := maps.Clone(set)
	var jobs []*job
	for _, j := range slices.Concat(r.first, r.related, r.rotation) {
		if left[j] {
			jobs = append(jobs, j)
			delete(left, j)
		}
	}
	return jobs
}

// startOrder keeps the order of the ranks, so that a wrong estimate defers the least valuable checks. It moves
// two kinds to the front. A job that needs several workers would not find them free later, and a long job would
// not finish, or would finish alone.
func (b *batch) startOrder() []*job {
	length := func(j *job) float64 {
		if b.duration(j) < b.running/4 {
			return 0
		}
		return b.duration(j)
	}
	return slices.SortedStableFunc(slices.Values(b.jobs), func(x, y *job) int {
		return cmp.Or(cmp.Compare(y.slots(b.workers), x.slots(b.workers)), cmp.Compare(length(y), length(x)))
	})
}
