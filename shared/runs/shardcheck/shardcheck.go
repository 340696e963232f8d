// Package shardcheck compares a shard's share of the tests with its reports. The agent decides with it
// whether the shard passes, and coordinators what they show.
package shardcheck

import (
	"fmt"
	"slices"
)

// Reports is the content of the JUnit reports of one attempt.
type Reports struct {
	Cases []Case
	// EmptySuites were run, and had no tests.
	EmptySuites []string
	// Unread is set if a report could not be read completely.
	Unread bool
}

// Verdict is the result of a comparison.
type Verdict struct {
	// Absent has the tests of the share for which no result was found.
	Absent []string
	// Doubt says why they may have run nevertheless. It has no text of the reports.
	Doubt string
}

// Summary describes a verdict that has absent tests, without their names.
func (v Verdict) Summary() string {
	tests := fmt.Sprintf("%d tests", len(v.Absent))
	if len(v.Absent) == 1 {
		tests = "1 test"
	}
	if v.Doubt != "" {
		return "cannot confirm " + tests + " of the shard's share, because " + v.Doubt
	}
	return "no result for " + tests + " of the shard's share"
}

// Compare returns the tests of a shard that are not in its reports. shardOf has the shard of each listed name.
// A skipped or failed test has a result.
func (m *Matcher) Compare(shardOf []int, shard int, reports Reports) Verdict {
	var v Verdict
	reported := map[int]bool{}
	credit := func(names []int) {
		own := slices.DeleteFunc(slices.Clone(names), func(i int) bool { return shardOf[i] != shard })
		if len(own) == 1 {
			reported[own[0]] = true
		}
		if len(own) > 1 {
			v.Doubt = "the reports do not distinguish names that differ only in punctuation"
		}
	}
	long := m.longNames(shardOf, shard)
	for _, c := range reports.Cases {
		shortened, ok := long.take(c.Name)
		if ok {
			reported[shortened] = true
			continue
		}
		names := m.Match(c)
		if len(names) == 0 {
			v.Doubt = "the reports have test cases that match no listed name"
		}
		credit(names)
		// An inherited test has the file of its base class. A single word could be any suite's title.
		if c.File != "" {
			class := m.within(words(c.Suite), words(c.Name))
			if len(class.names) == 1 && class.complete && class.common > 1 {
				credit(class.names)
			}
		}
	}
	for _, name := range reports.EmptySuites {
		credit(m.bySpelling(m.root.endingAt(words(name)).names, Case{Suite: name}))
	}
	if reports.Unread {
		v.Doubt = "a report cannot be read"
	}
	for i, name := range m.names {
		if shardOf[i] == shard && !reported[i] {
			v.Absent = append(v.Absent, name)
		}
	}
	if len(v.Absent) == 0 {
		return Verdict{}
	}
	return v
}
