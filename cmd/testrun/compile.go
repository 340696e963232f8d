package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// compile builds the test binaries of all jobs below bin/tests. The go command does not link a current binary again.
func compile(ctx context.Context, root string, jobs []*job, out io.Writer) error {
	// End-to-end tests have their own build tags, which the other tests must not be compiled with.
	for _, endToEnd := range []bool{true, false} {
		err := compileTogether(ctx, root, filter(jobs, func(j *job) bool { return j.tests[0].endToEnd() == endToEnd }), out)
		if err != nil {
			return err
		}
	}
	return nil
}

// compileTogether gives all jobs the same build tags.
func compileTogether(ctx context.Context, root string, jobs []*job, out io.Writer) error {
	tags := tagsOf(jobs)

	// One go command cannot build two packages with the same base name, so each of them gets another directory.
	batches := map[string][]*job{}
	namesakes := map[string][]string{}
	for _, j := range jobs {
		base := filepath.Base(j.dir)
		if !slices.Contains(namesakes[base], j.dir) {
			namesakes[base] = append(namesakes[base], j.dir)
		}
		variant := append([]string{fmt.Sprint(slices.Index(namesakes[base], j.dir))}, tags...)
		if j.race {
			variant = append(variant, "race")
		}
		dir := filepath.Join(root, "bin", "tests", strings.Join(variant, "-"))
		j.binary = filepath.Join(dir, base+".test")
		batches[dir] = append(batches[dir], j)
	}

	for _, dir := range slices.Sorted(maps.Keys(batches)) {
		// `make lint` runs vet. Here, it would analyze every dependency again.
		cmd := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-ldflags=-s", "-tags="+strings.Join(tags, ","), "-o", dir+"/")
		// The compiler and the linker spend less time collecting garbage; see .ci/lib/go-build.
		cmd.Env = append(os.Environ(), "GOGC=400", "GOMEMLIMIT=2GiB")
		if batches[dir][0].race {
			cmd.Args = append(cmd.Args, "-race")
			cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
		}
		for _, j := range batches[dir] {
			cmd.Args = append(cmd.Args, "./"+j.dir)
		}
		cmd.Dir = root
		cmd.Stdout = out
		cmd.Stderr = out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("cannot compile the tests: %w", err)
		}
	}
	return nil
}

// e2eTags are those of .golangci.yml. With one set of tags, lint and all suites share the compiled end-to-end tests.
var e2eTags = []string{"e2e", "chaos", "compat", "soak", "hosts", "stores", "bench"}

// tagsOf returns the build tags that the jobs' tests need.
func tagsOf(jobs []*job) []string {
	var tags []string
	for _, j := range jobs {
		for _, t := range j.tests {
			tags = append(tags, t.tags...)
		}
	}
	if slices.Contains(tags, "e2e") {
		tags = append(tags, e2eTags...)
	}
	slices.Sort(tags)
	return slices.Compact(tags)
}
