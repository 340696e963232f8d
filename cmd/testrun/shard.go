package main

import (
	"fmt"
	"strconv"
	"strings"
)

// shard is part number index, from 1, of a suite's count parts. The zero value is the entire suite.
type shard struct{ index, count int }

func (s *shard) parse(text string) error {
	index, count, _ := strings.Cut(text, "/")
	s.index, _ = strconv.Atoi(index) // 0 is refused below
	s.count, _ = strconv.Atoi(count)
	if s.index < 1 || s.index > s.count {
		return fmt.Errorf("invalid shard %q: write I/N with I from 1 to N, such as 2/4", text)
	}
	return nil
}

// of deals out the jobs in turn, which also spreads the long ones at the start of a plan.
func (s *shard) of(jobs []*job) []*job {
	var own []*job
	for i, j := range jobs {
		if s.count == 0 || i%s.count == s.index-1 {
			own = append(own, j)
		}
	}
	return own
}
