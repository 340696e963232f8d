package workspacefiles

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestDefaultIncrementalPaths(t *testing.T) {
	t.Parallel()
	paths := (&state{CheckoutPath: "src/app"}).incrementalPaths()
	for _, name := range strings.Fields("main.c include/a.hpp README.md web/src/App.tsx .github/notes.md crate/src/lib.rs pkg/config.go") {
		if !paths.has("src/app/" + name) {
			t.Errorf("%s is no source", name)
		}
	}
	others := `CMakeLists.txt cmake/flags.cmake config.h.in Makefile package.json web/package-lock.json tsconfig.json Cargo.toml Cargo.lock build.rs
		pom.xml build.gradle.kts setup.py go.mod prisma/schema.prisma api.proto db/schema.ts patches/a.patch vite.config.ts .pnpmfile.cjs build.sh
		.slipway/ci.yaml chart.js/package.json unknown.xyz`
	for _, name := range strings.Fields(others) {
		if paths.has("src/app/" + name) {
			t.Errorf("%s is a source", name)
		}
	}
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

func TestOnlySourcesKeepABuildIncremental(t *testing.T) {
	t.Parallel()
	sources := map[string]string{".gitignore": "out\n", "a.c": "1", "b.c": "1", "CMakeLists.txt": "1"}
	for name, c := range map[string]struct {
		changes map[string]string
		target  string // of link.c
		origin  string
	}{
		"an edited source":   {changes: map[string]string{"a.c": "2"}, target: "a.c", origin: "incremental from run ci#1; 1 of 5"},
		"a new source":       {changes: map[string]string{"notes/new.md": "1"}, target: "a.c", origin: "incremental from run ci#1; 1 of 6"},
		"an edited manifest": {changes: map[string]string{"CMakeLists.txt": "2"}, target: "a.c", origin: `clean build, because "CMakeLists.txt" is not in`},
		"a new lock file":    {changes: map[string]string{"sub/a.lock": "1"}, target: "a.c", origin: `clean build, because "sub/a.lock" is not in`},
		"a retargeted link":  {target: "b.c", origin: `clean build, because the symbolic link "link.c" has changed`},
		"a replaced link":    {changes: map[string]string{"link.c": "a.c"}, origin: `clean build, because the symbolic link "link.c" has changed`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			linkTo := func(target string) func(string) {
				return func(dir string) { _ = os.Symlink(target, filepath.Join(dir, "link.c")) } // it fails without a target
			}
			first := h.run(step{sources: sources, checkOut: linkTo("a.c"), time: time.Now(), run: func(dir string) {
				write(t, dir, map[string]string{"out/app": ""})
			}})
			changed := maps.Clone(sources)
			maps.Copy(changed, c.changes)
			var returned bool
			second := h.run(step{
				sources: changed, checkOut: linkTo(c.target), time: time.Now(), earlier: &first, defaultPaths: true,
				run: func(dir string) { returned = exists(dir, "out/app") },
			})
			if !strings.HasPrefix(second.origin, c.origin) || returned != strings.HasPrefix(c.origin, "incremental") {
				t.Errorf("returned: %t; the origin is %q", returned, second.origin)
			}
		})
	}
}

func TestArtifactsDoNotReturn(t *testing.T) {
	t.Parallel()
	sources := map[string]string{".gitignore": "*\n", "a.c": "1"}
	first := map[string]string{"dist/app-1.js": "", "dist/vendor.js": "", "dist/app.map": "", "objects/a.o": "", "web.tsbuildinfo": ""}
	for name, c := range map[string]struct {
		writes  []string
		added   bool
		skipped string
	}{
		"all are written again":      {writes: []string{"dist/app-1.js", "dist/vendor.js"}},
		"a bundle has another name":  {writes: []string{"dist/app-2.js", "dist/vendor.js"}},
		"the tool skips one":         {writes: []string{"dist/app-1.js"}, skipped: "dist/vendor.js"},
		"a new source hides the gap": {writes: []string{"dist/app-1.js", "dist/b.js"}, added: true, skipped: "dist/vendor.js"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			patterns := []string{"!**/*.map", "./dist/"}
			earlier := h.run(step{sources: sources, time: time.Now(), artifacts: patterns, run: func(dir string) { write(t, dir, first) }})
			now := maps.Clone(sources)
			if c.added {
				now["b.c"] = "1"
			}
			var returned []string
			second := h.run(step{sources: now, time: time.Now(), artifacts: patterns, earlier: &earlier, run: func(dir string) {
				returned = slices.DeleteFunc(slices.Sorted(maps.Keys(first)), func(name string) bool { return !exists(dir, name) })
				for _, name := range c.writes {
					write(t, dir, map[string]string{name: ""})
				}
			}})
			if !slices.Equal(returned, []string{"dist/app.map", "objects/a.o"}) || second.doubts.Skipped != c.skipped {
				t.Errorf("%v have returned, and %q is reported as skipped", returned, second.doubts.Skipped)
			}
		})
	}
}

// TestEditsOfStepsCountLikeCommits changes tracked files in one step, and builds in that step and in its dependent.
func TestEditsOfStepsCountLikeCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ earlier, now, want string }{
		"a source":             {now: "echo 2 >a.c"},
		"a manifest":           {now: "echo 2 >b", want: "b"},
		"the same edit":        {earlier: "echo 2 >b", now: "echo 2 >b"},
		"an edit that is gone": {earlier: "echo 2 >b", want: "b"},
		"only a time":          {now: "touch b"},
		"a deleted source":     {now: "rm a.c", want: "a.c"},
		"a staged manifest":    {now: "echo 1 >new.toml; git add new.toml", want: "new.toml"},
		"a staged source":      {now: "echo 1 >new.c; git add new.c"},
		"one that is gone":     {earlier: "echo 1 >new.c; git add new.c", want: "new.c"},
		"an untracked log":     {earlier: "echo 1 >test.log", now: "echo 2 >test.log"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			checkOut := func(dir string) { shell(t, dir, "git init -q --template=; git add .") }
			run := func(script string, earlier *result, ancestors ...result) result {
				return h.run(step{
					sources: map[string]string{".gitignore": "*.o\n", "a.c": "1", "b": "1"}, checkOut: checkOut, defaultPaths: true,
					time: time.Now(), earlier: earlier, ancestors: ancestors, run: func(dir string) { shell(t, dir, script) },
				})
			}
			first := run("touch first.o; "+c.earlier, nil)
			second := run("touch second.o", nil, first)
			first = run(c.now, &first)
			second = run("", &second, first)
			if first.doubts.Edited != c.want || (second.unfit == "") != (c.want == "") || !strings.Contains(second.unfit, c.want) {
				t.Errorf("the step has edited %q, and its dependent says %q", first.doubts.Edited, second.unfit)
			}
		})
	}
}

func TestCleanMeansThatNothingCameFromAnEarlierRun(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	sources := map[string]string{".gitignore": "out\n", "a.c": "1"}
	output := func(dir string) { write(t, dir, map[string]string{"out/app": ""}) }
	earlier := h.run(step{sources: sources, time: time.Now(), run: output})
	lost := &result{attempt: "lost", version: earlier.version}
	cache := Cache{Path: "deps", Dir: t.TempDir()}
	write(t, cache.Dir, map[string]string{"file": ""})
	for name, c := range map[string]struct {
		first step
		want  string
	}{
		"after a clean step":        {step{}, "clean build, because"},
		"after an incremental step": {step{earlier: &earlier}, "has files of run ci#1 through earlier steps; the step's own earlier files do not return, because"},
		"after a cache":             {step{caches: []Cache{cache}}, "the step's own earlier files do not return, because"},
	} {
		c.first.sources, c.first.time, c.first.run = sources, time.Now(), output
		ancestor := h.run(c.first)
		second := h.run(step{sources: sources, time: c.first.time, ancestors: []result{ancestor}, earlier: lost, run: output})
		if !strings.HasPrefix(second.origin, c.want) {
			t.Errorf("%s, the origin is %q", name, second.origin)
		}
	}
}

func TestKnownConditionsKeepFilesFromReturning(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	sources := map[string]string{".gitignore": "out\n", "a.c": "1"}
	first := h.run(step{
		sources: sources, time: time.Now(), conditions: map[string]string{"the image": "a", "the pool": "small"},
		run: func(dir string) { write(t, dir, map[string]string{"out/app": ""}) },
	})
	for pool, origin := range map[string]string{"small": "incremental from", "large": "clean build, because the pool differs from run ci#1"} {
		var returned bool
		second := h.run(step{
			sources: sources, time: time.Now(), earlier: &first, known: map[string]string{"the pool": pool},
			run: func(dir string) { returned = exists(dir, "out/app") },
		})
		if !strings.HasPrefix(second.origin, origin) || returned != (pool == "small") {
			t.Errorf("in the pool %s, returned is %t, and the origin is %q", pool, returned, second.origin)
		}
	}
}

func TestFastClocksCostOnlyACleanBuild(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	sources := map[string]string{".gitignore": "out\n", "src/a": "1"}
	run := func(dir string) { build(t, dir, "out") }
	first := h.run(step{sources: sources, time: time.Now(), run: run})
	fast := h.run(step{sources: sources, time: time.Now().Add(time.Hour), earlier: &first, run: run})
	if !strings.HasPrefix(fast.origin, "clean build, because the run was created 1h0m0s ahead") {
		t.Errorf("under a fast coordinator, the origin is %q", fast.origin)
	}
	// A run of an hour ago stands in for the present, after a run in which all clocks were fast.
	later := h.run(step{sources: sources, time: time.Now().Add(-time.Hour), earlier: &fast, run: run})
	if !strings.HasPrefix(later.origin, "clean build, because the sources of run ci#1 have a time in the future") {
		t.Errorf("after fast clocks, the origin is %q", later.origin)
	}
}
