package main

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/features"
)

// ranking orders the checks by their value for a change. A check can be in several lists.
type ranking struct {
	// first has the changed tests. Uncommitted work, with the tests of its features, precedes the commits.
	first []*job
	// related has the tests of the changed features, and the race detector on the changed packages.
	related []*job
	// rotation has every check, starting at a point that depends on the commit.
	rotation []*job
	// reasons explains the place of each check.
	reasons map[*job]string
}

const (
	reasonChanged  = "changed test"
	reasonFeature  = "changed feature"
	reasonRotation = "rotation"
)

func rank(jobs []*job, c changes, e estimator) ranking {
	r := ranking{
		rotation: rotate(jobs, c.position, e),
		reasons:  map[*job]string{},
	}
	cheapestFirst := slices.SortedStableFunc(slices.Values(r.rotation), func(a, b *job) int { return cmp.Compare(e.load(a), e.load(b)) })
	r.first = slices.Concat(
		r.explain(reasonChanged, changedTests(cheapestFirst, c.uncommitted)),
		r.explain(reasonFeature, relatedTests(cheapestFirst, c.uncommitted, e)),
		r.explain(reasonChanged, changedTests(cheapestFirst, c.committed)),
	)
	r.related = r.explain(reasonFeature, relatedTests(cheapestFirst, c.committed, e))
	r.explain(reasonRotation, r.rotation)
	return r
}

// explain gives a reason to the jobs that have none, and returns those.
func (r ranking) explain(reason string, jobs []*job) []*job {
	var added []*job
	for _, j := range jobs {
		if r.reasons[j] == "" {
			r.reasons[j] = reason
			added = append(added, j)
		}
	}
	return added
}

// matchesInput reports whether a file is the input, is below it, or matches it as a glob.
func matchesInput(input, file string) bool {
	matched, _ := path.Match(input, file) // an invalid pattern matches nothing
	return matched || strings.HasPrefix(file, input+"/")
}

func isDocument(file string) bool {
	return path.Ext(file) == ".md" && !strings.Contains(file, "/testdata/")
}

func (j *job) reads(files []string) bool {
	return slices.ContainsFunc(files, func(file string) bool {
		return !isDocument(file) && slices.ContainsFunc(j.inputs, func(input string) bool { return matchesInput(input, file) })
	})
}

func filter(jobs []*job, keep func(*job) bool) []*job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !keep(j) })
}

// changedTests leaves out the race detector, which repeats tests that also run without it.
func changedTests(jobs []*job, files []string) []*job {
	return filter(jobs, func(j *job) bool { return !j.race && j.reads(files) })
}

// changedFeatures counts the files of each feature.
func changedFeatures(files []string) map[string]int {
	counts := map[string]int{}
	for _, file := range files {
		feature := features.Of(file)
		if feature != "" && !isDocument(file) {
			counts[feature]++
		}
	}
	return counts
}

// relatedTests interleaves the tests of the changed features, so that a deadline takes some tests from each of them
// instead of all tests from one. Each feature gets an equal share of the time, and so does the race detector.
func relatedTests(jobs []*job, files []string, e estimator) []*job {
	turns := map[*job]float64{}
	enqueue := func(queue []*job) {
		b := e.newBatch()
		for _, j := range queue {
			b.add(j)
			turn := b.seconds()
			turns[j] = min(turn, cmp.Or(turns[j], turn))
		}
	}
	for _, feature := range slices.Sorted(maps.Keys(changedFeatures(files))) {
		enqueue(filter(jobs, func(j *job) bool { return !j.race && slices.Contains(j.features, feature) }))
	}
	enqueue(filter(jobs, func(j *job) bool { return j.race && j.reads(files) }))

	related := filter(jobs, func(j *job) bool {
		_, queued := turns[j]
		return queued
	})
	slices.SortStableFunc(related, func(a, b *job) int { return cmp.Compare(turns[a], turns[b]) })
	return related
}

// rotate puts the jobs on a ring, where each has an arc as long as its cost, and opens the ring at a position.
// They are sorted by name, so that neighbors share their set-up.
func rotate(jobs []*job, position float64, e estimator) []*job {
	ring := slices.SortedFunc(slices.Values(jobs), func(a, b *job) int { return cmp.Compare(a.check, b.check) })
	total := 0.0
	for _, j := range ring {
		total += e.load(j)
	}
	offset := position * total
	for i, j := range ring {
		offset -= e.load(j)
		if offset < 0 {
			return slices.Concat(ring[i:], ring[:i])
		}
	}
	return ring
}
