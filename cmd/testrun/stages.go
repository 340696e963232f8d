package main

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/testrun/features"
)

// shardCount is the number of parts into which CI splits the checks that a change does not affect.
const shardCount = 16

// stage is a list of jobs that are prepared together.
type stage struct {
	name string
	// changed means that the changed files selected the jobs.
	changed bool
	jobs    []*job
}

// stagesOf puts each job into one stage: the checks of the changes come first, and then the shards, starting with the
// commit's. The race detector has stages of its own, because it needs minutes to compile.
func stagesOf(jobs []*job, c changes) []stage {
	var shards []stage
	var rotated []*job
	for i := range shardCount {
		s := shard{index: (c.number+i)%shardCount + 1, count: shardCount}
		shards = append(shards, stage{name: fmt.Sprintf("shard %d/%d", s.index, s.count), jobs: s.of(jobs)})
		rotated = append(rotated, s.of(jobs)...)
	}

	taken := map[*job]bool{}
	take := func(from []*job, wanted func(*job) bool) []*job {
		found := filter(from, func(j *job) bool { return !taken[j] && wanted(j) })
		for _, j := range found {
			taken[j] = true
		}
		// A make target needs several workers, which are free together only at the start.
		slices.SortStableFunc(found, func(a, b *job) int { return b.slots(maxWorkers) - a.slots(maxWorkers) })
		return found
	}
	// Following the shards' order, successive commits check different tests when the deadline cuts a stage short.
	var affected []*job
	for _, files := range [][]string{c.uncommitted, c.committed} {
		changed := changedFeatures(files)
		affected = append(affected, take(rotated, func(j *job) bool { return !j.race && j.reads(files) })...)
		affected = append(affected, take(rotated, func(j *job) bool { return !j.race && j.hasFeature(changed) })...)
	}
	files := slices.Concat(c.uncommitted, c.committed)
	stages := []stage{
		{name: "changed features", changed: true, jobs: affected},
		{name: "changed packages with the race detector", changed: true, jobs: take(rotated, func(j *job) bool { return j.reads(files) })},
	}
	for _, s := range shards {
		stages = append(stages,
			stage{name: s.name, jobs: take(s.jobs, func(j *job) bool { return !j.race })},
			stage{name: s.name, jobs: take(s.jobs, func(j *job) bool { return j.race })},
		)
	}
	return stages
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

func (j *job) hasFeature(names []string) bool {
	return slices.ContainsFunc(j.features, func(name string) bool { return slices.Contains(names, name) })
}

// changedFeatures returns the sorted names of the features that the files belong to.
func changedFeatures(files []string) []string {
	var names []string
	for _, file := range files {
		name := features.Of(file)
		if name != "" && !isDocument(file) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func filter(jobs []*job, keep func(*job) bool) []*job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !keep(j) })
}
