package service

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// CoveredPaths has the directories in and below which an image may declare a VOLUME: the volumes, and what the
// file calls temporary. The engine deletes any other VOLUME with its container. The key is MainProcess, a process or a job.
type CoveredPaths map[string][]string

// CoveredPaths returns those of all containers but one-off commands, which keep nothing by their nature.
func (c *Config) CoveredPaths() CoveredPaths {
	own := slices.Clone(c.Temporary)
	for _, m := range c.Volumes {
		own = append(own, m.Path)
	}
	covered := CoveredPaths{MainProcess: own}
	for _, p := range slices.Concat(c.Processes, c.Jobs) {
		covered[p.Name] = slices.Concat(c.Temporary, p.Temporary)
	}
	return covered
}

// Check returns an error with the remedies if one of an image's VOLUMEs is not covered.
func (c CoveredPaths) Check(volumes []string) error {
	if lost := Uncovered(volumes, c[MainProcess]); len(lost) > 0 {
		return fmt.Errorf("the image declares VOLUME %s, whose data would be lost with each instance; in `deploy` of the service file, "+
			"keep it with `volumes: [NAME:%s]`, or discard it with `temporary: [%[1]s]`", strings.Join(lost, ", "), lost[0])
	}
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if lost := Uncovered(volumes, c[name]); len(lost) > 0 {
			return fmt.Errorf("the image declares VOLUME %s, and what %s writes there would be lost, because a process or job has no volumes; "+
				"do that work in `deploy`, or give %[2]s `temporary: [%[1]s]` in the service file", strings.Join(lost, ", "), name)
		}
	}
	return nil
}

// Uncovered returns the sorted paths that are neither one of the directories nor below one.
func Uncovered(paths, dirs []string) (rest []string) {
	for _, p := range paths {
		p = path.Join("/", p)
		contains := func(dir string) bool { return dir == "/" || strings.HasPrefix(p+"/", dir+"/") }
		if !slices.ContainsFunc(dirs, contains) {
			rest = append(rest, p)
		}
	}
	slices.Sort(rest)
	return slices.Compact(rest)
}
