package workspacefiles

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/versionstore"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host runs steps as the supervisor and package cache do.
type host struct {
	t     *testing.T
	dir   string
	store versionstore.Store
	steps int
}

func newHost(t *testing.T) *host {
	t.Helper()
	needs.Program(t, "git")
	dir := t.TempDir()
	return &host{t: t, dir: dir, store: versionstore.Store{Dir: filepath.Join(dir, "versions")}}
}

// result is what a step has left.
type result struct {
	attempt ci.AttemptID
	version string
	writers []string
	origin  string
	unfit   string
	doubts  Doubts
	masked  []string // what it has inherited
	refusal error

	dir       string
	unchanged *Unchanged
}

type step struct {
	id         string
	conditions map[string]string
	known      map[string]string
	sources    map[string]string
	time       time.Time
	ancestors  []result
	earlier    *result
	caches     []Cache
	run        func(dir string)

	checkOut         func(dir string) // in addition to sources
	defaultPaths     bool             // otherwise every file is in incremental_paths
	artifacts        []string
	secrets, masking []string
	seed             string
	mayBeRefused     bool
	reuses           bool // the checkout starts with the unchanged sources of the first ancestor
}

type stored struct {
	*host
	attempt ci.AttemptID
	earlier *result
	start   string
}

func (s *stored) ReadFile(_ context.Context, name string) ([]byte, error) {
	return s.store.ReadFile(s.earlier.version, name)
}

func (s *stored) Restore(ctx context.Context, selects func(string) bool, before int64) error {
	_, err := s.store.ReadFile(s.start, UnawareName)
	combined, err := s.store.Overlay(ctx, versionstore.Overlay{
		Base: s.start, From: s.earlier.version, Writer: string(s.earlier.attempt), Selects: selects, NewWriter: string(s.attempt), Before: before,
		Unaware: err == nil,
	})
	if err == nil {
		s.start = combined.ID
	}
	return err
}

func write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
}

func (h *host) run(s step) result {
	t, ctx := h.t, h.t.Context()
	t.Helper()
	h.steps++
	left := result{attempt: ci.AttemptID(fmt.Sprint("attempt-", h.steps))}
	dir := filepath.Join(h.dir, string(left.attempt))
	workingCopy := filepath.Join(h.dir, fmt.Sprint("data-", h.steps%2))
	left.dir = dir
	missing := maps.Clone(s.sources)
	if s.reuses {
		s.ancestors[0].unchanged.Move(s.ancestors[0].dir, dir)
		maps.DeleteFunc(missing, func(name, _ string) bool {
			_, err := os.Lstat(filepath.Join(dir, name))
			return err == nil
		})
	}
	write(t, dir, missing)
	if s.checkOut != nil {
		s.checkOut(dir)
	}
	def := &ci.Step{ID: s.id, Artifacts: []ci.ArtifactSpec{{Paths: []string{"out/reports"}}}}
	if !s.defaultPaths {
		def.IncrementalPaths = ci.Filter{"**"}
	}
	plan := ci.WorkspacePlan{Time: s.time, Artifacts: [][]string{s.artifacts}}
	if s.earlier != nil {
		plan.Earlier = &ci.EarlierWorkspace{Name: "ci#1", Attempt: s.earlier.attempt}
	}
	versions := &stored{host: h, attempt: left.attempt, earlier: s.earlier, start: versionstore.Empty}
	var ids []string
	for _, a := range s.ancestors {
		ids = append(ids, a.version)
		left.writers = append(left.writers, slices.DeleteFunc(slices.Clone(a.writers), func(w string) bool { return slices.Contains(left.writers, w) })...)
	}
	if len(ids) > 0 {
		merged, err := h.store.Merge(ctx, ids, left.writers)
		must(t, err)
		versions.start = merged.ID
	}
	inheritance := &ci.Inheritance{Workspace: plan.Encode()}
	for _, writer := range left.writers {
		inheritance.Writers = append(inheritance.Writers, ci.AttemptID(writer))
	}
	start, err := NewStart(left.attempt, def, inheritance, s.seed)
	must(t, err)
	start.Known = s.known
	if s.reuses {
		start.Reuse(s.ancestors[0].unchanged)
	}
	must(t, start.Scan(ctx, dir))
	must(t, start.UseEarlier(ctx, versions))
	must(t, h.store.Checkout(ctx, versions.start, workingCopy))
	left.refusal = start.MoveIn(ctx, workingCopy)
	if left.refusal != nil && s.mayBeRefused {
		return left
	}
	must(t, left.refusal)
	left.masked = slices.Compact(slices.Sorted(slices.Values(start.Masked())))
	start.Outdate(s.caches)
	_, err = start.SetTimes(ctx, func(string) {})
	left.unfit = start.WhyUnfit(s.conditions)
	must(t, errors.Join(err, start.NoteRepository(ctx), start.Finish(s.conditions, nil, s.secrets)))
	s.run(dir)
	how := Leaving{
		Repository: ".", Save: func(time.Time) error { return nil }, Warn: func(text string) { t.Error(text) }, Masked: s.masking, Seed: s.seed,
		Offer: func(u *Unchanged) { left.unchanged = u },
	}
	for range 2 {
		left.doubts, err = start.Leave(ctx, how)
		must(t, err)
	}
	committed, err := h.store.Commit(ctx, versionstore.Change{
		Copy: workingCopy, Base: versions.start, Writer: string(left.attempt), Earlier: left.writers, OthersSince: versionstore.Never,
	})
	must(t, err)
	left.version = committed.ID
	left.writers = append(left.writers, string(left.attempt))
	left.origin = start.Origin
	return left
}

// describe has the mode, time and content of each entry. It adds the times of the directories to an empty checkout.
// A step never gets one of those with an older time, even if a rename has left one, so they count as at least that new.
func describe(t *testing.T, dir string, checkout map[string]int64) map[string]string {
	t.Helper()
	entries := map[string]string{}
	first := len(checkout) == 0
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		must(t, err)
		info, err := d.Info()
		must(t, err)
		content, _ := os.Readlink(filepath.Join(dir, name))
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(filepath.Join(dir, name))
			must(t, err)
			content = string(data)
		}
		modified := info.ModTime().UnixNano()
		if info.IsDir() {
			if first {
				checkout[name] = modified
			}
			modified = max(modified, checkout[name])
		}
		entries[name] = fmt.Sprintf("%s %d %q", info.Mode(), modified, content)
		return nil
	}))
	return entries
}

// mutate changes a random path in a random way. Many of these fail, as for a path below a file.
func mutate(r *rand.Rand, dir string) {
	pick := func() string {
		name := dir
		for range 1 + r.IntN(3) {
			name = filepath.Join(name, string(rune('a'+r.IntN(3))))
		}
		return name
	}
	name := pick()
	switch r.IntN(8) {
	case 0:
		_ = os.RemoveAll(name)
	case 1:
		_ = os.MkdirAll(name, 0o755)
	case 2:
		_ = os.Symlink("nowhere", name)
	case 3:
		_ = os.Rename(name, pick())
	case 4:
		_ = os.Chmod(name, 0o750)
	case 5: // keeps the size and the time
		info, err := os.Stat(name)
		if err == nil && os.WriteFile(name, []byte(fmt.Sprint(r.IntN(10))), 0o644) == nil {
			_ = os.Chtimes(name, time.Time{}, info.ModTime())
		}
	default:
		_ = os.WriteFile(name, []byte(fmt.Sprint(r.IntN(10))), 0o644)
	}
}

func TestStepStartsWhereTheLastEnded(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	sources := map[string]string{"a/a/a": "1", "a/a/b": "2", "a/b": "3", "b/c/a": "4", "c": "5"}
	for history := range 24 {
		h := newHost(t)
		created := time.Now().Add(-time.Hour)
		var ancestors []result
		var ended map[string]string
		checkout := map[string]int64{}
		for range 6 {
			reuses := len(ancestors) > 0 && history%3 > 0
			ancestors = []result{h.run(step{sources: sources, time: created, ancestors: ancestors, reuses: reuses, run: func(dir string) {
				found := describe(t, dir, checkout)
				if ended != nil && !maps.Equal(found, ended) {
					t.Fatalf("a step has left\n%v\nand the next has got\n%v", ended, found)
				}
				for range r.IntN(8) {
					mutate(r, dir)
				}
				ended = describe(t, dir, checkout)
			}})}
		}
	}
}

// build copies each source in src that is newer than its copy in a directory, and returns their names.
func build(t *testing.T, dir, out string) (built []string) {
	t.Helper()
	sources, err := os.ReadDir(filepath.Join(dir, "src"))
	must(t, err)
	for _, source := range sources {
		from, err := source.Info()
		must(t, err)
		data, err := os.ReadFile(filepath.Join(dir, "src", source.Name()))
		must(t, err)
		output := filepath.Join(out, source.Name())
		to, err := os.Stat(filepath.Join(dir, output))
		if err != nil || from.ModTime().After(to.ModTime()) {
			write(t, dir, map[string]string{output: string(data)})
			built = append(built, source.Name())
		}
		got, err := os.ReadFile(filepath.Join(dir, output))
		if err != nil || string(got) != string(data) {
			t.Errorf("%s has %q instead of %q: %v", output, got, data, err)
		}
	}
	return built
}

// TestBuildsOnlyWhatHasChanged has two parallel steps, either of which can lose its earlier files, and one that follows both.
func TestBuildsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	h := newHost(t)
	sources := map[string]string{".gitignore": "out\n", "src/a": "0", "src/b": "0", "src/c": "0"}
	all := []string{"a", "b", "c"}
	earlier := map[string]*result{}
	for range 15 {
		changed := all[r.IntN(3):][:r.IntN(2)]
		for _, name := range changed {
			sources["src/"+name] = map[string]string{"0": "1", "1": "0"}[sources["src/"+name]]
		}
		if r.IntN(4) == 0 {
			delete(earlier, []string{"left", "right"}[r.IntN(2)])
		}
		created := time.Now()
		var parallel []result
		for _, name := range []string{"left", "right"} {
			want := changed
			if earlier[name] == nil {
				want = all
			}
			earlier[name] = new(h.run(step{sources: sources, time: created, earlier: earlier[name], run: func(dir string) {
				built := build(t, dir, "out/"+name)
				if !slices.Equal(built, want) {
					t.Errorf("%s has built %v instead of %v", name, built, want)
				}
			}}))
			parallel = append(parallel, *earlier[name])
		}
		earlier["join"] = new(h.run(step{sources: sources, time: created, ancestors: parallel, earlier: earlier["join"], run: func(dir string) {
			built := append(build(t, dir, "out/left"), build(t, dir, "out/right")...)
			if len(built) > 0 {
				t.Errorf("the dependent has built %v again", built)
			}
		}}))
	}
}

func TestWhatReturns(t *testing.T) {
	t.Parallel()
	sources := map[string]string{".gitignore": "/out/*\n!/out/kept\n*.o\n", "src/a": "1"}
	outputs := map[string]string{
		"out/app": "", "out/kept": "", "out/reports/unit.xml": "", "src/a.o": "", "notes/text": "", "venv/.gitignore": "*", "venv/bin/tool": "", ":odd.o": "",
	}
	returning := []string{":odd.o", "out/app", "src/a.o", "venv/.gitignore", "venv/bin/tool"}
	for name, c := range map[string]struct {
		first  func(dir string)
		second map[string]string
		want   []string
		origin string
	}{
		"ignored files": {second: sources, want: returning, origin: "0 of 2 sources changed"},
		"a new source at an output's path": {
			second: map[string]string{".gitignore": sources[".gitignore"], "src/a": "1", "venv": "file"}, want: returning[:3], origin: "1 of 3 sources changed",
		},
		"a deleted source":   {second: map[string]string{".gitignore": sources[".gitignore"], "src/b": "1"}, origin: `"src/a" has been deleted`},
		"other ignore rules": {second: map[string]string{".gitignore": "*.o", "src/a": "1"}, origin: `".gitignore" has changed`},
		"an output in the future": {
			first: func(dir string) {
				_ = os.Chtimes(filepath.Join(dir, "out/app"), time.Time{}, time.Now().Add(time.Hour))
			},
			second: sources, origin: `out/app" has a time in the future`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			first := h.run(step{sources: sources, time: time.Now(), run: func(dir string) {
				write(t, dir, outputs)
				if c.first != nil {
					c.first(dir)
				}
			}})
			var got []string
			second := h.run(step{sources: c.second, time: time.Now(), earlier: &first, run: func(dir string) {
				found := describe(t, dir, map[string]int64{})
				got = slices.DeleteFunc(slices.Sorted(maps.Keys(outputs)), func(name string) bool { return found[name] == "" })
			}})
			if !slices.Equal(got, c.want) || !strings.Contains(second.origin, c.origin) {
				t.Errorf("%v have returned instead of %v, and the origin is %q", got, c.want, second.origin)
			}
		})
	}
}

func TestOutputsOfOtherSourcesAreOutdated(t *testing.T) {
	t.Parallel()
	sources := map[string]string{".gitignore": "out\n", "src/a": "1"}
	t.Run("a source that the earlier step had changed", func(t *testing.T) {
		t.Parallel()
		h := newHost(t)
		first := h.run(step{sources: sources, time: time.Now(), run: func(dir string) {
			write(t, dir, map[string]string{"src/a": "2"})
			build(t, dir, "out")
		}})
		h.run(step{sources: sources, time: time.Now(), earlier: &first, run: func(dir string) { build(t, dir, "out") }})
	})
	t.Run("a cache that a concurrent run has filled", func(t *testing.T) {
		t.Parallel()
		h := newHost(t)
		created := time.Now().Add(-time.Minute)
		cache := []Cache{{Path: "cache", Dir: t.TempDir()}}
		write(t, cache[0].Dir, map[string]string{"a": "2"})
		var built []string
		run := func(dir string) {
			_ = os.Symlink(cache[0].Dir, filepath.Join(dir, "cache")) // the second step has it already
			built = append(built, build(t, dir, "cache")...)
		}
		first := h.run(step{sources: sources, time: created, caches: cache, run: run})
		h.run(step{sources: sources, time: created, caches: cache, ancestors: []result{first}, run: run})
		if len(built) != 1 {
			t.Errorf("the steps have built %v", built)
		}
	})
}

// TestStepsShareADirectory has a first step that prepares a directory, and a second that overwrites one of its files.
func TestStepsShareADirectory(t *testing.T) {
	t.Parallel()
	sources := map[string]string{".gitignore": "out\n"}
	placeholder := func(dir string) {
		_, err := os.Stat(filepath.Join(dir, "out/dependencies"))
		if err != nil {
			write(t, dir, map[string]string{"out/dependencies": "none"})
		}
	}
	for name, c := range map[string]struct {
		configure      func(dir string)
		startsClean    bool
		flags          string
		want, wantNote string
	}{
		"a file that the first has left alone": {configure: placeholder, want: "headers object"},
		"a file that the first has changed": {
			configure: func(dir string) { write(t, dir, map[string]string{"out/dependencies": "new" + filepath.Base(dir)}) }, want: "new object",
		},
		"a file that the first has reset": {
			configure: func(dir string) { write(t, dir, map[string]string{"out/dependencies": "none"}) }, want: "none ", wantNote: `"out/dependencies" has been reset`,
		},
		"the first starts clean":    {configure: placeholder, startsClean: true, want: "none ", wantNote: "has been reset by an earlier step"},
		"the first has other flags": {configure: placeholder, flags: "-O2", want: "headers object", wantNote: "in step configure, CFLAGS differs"},
		"a directory that the first has emptied": {
			configure: func(dir string) { must(t, os.RemoveAll(filepath.Join(dir, "out"))); placeholder(dir) }, want: "none ",
		},
	} {
		h := newHost(t)
		created := time.Now()
		configured := h.run(step{id: "configure", sources: sources, time: created, run: c.configure})
		built := h.run(step{id: "build", sources: sources, time: created, ancestors: []result{configured}, run: func(dir string) {
			write(t, dir, map[string]string{"out/dependencies": "headers", "out/object": "object"})
		}})
		for range 2 {
			first := step{id: "configure", sources: sources, time: time.Now(), earlier: new(configured), run: c.configure, conditions: map[string]string{"CFLAGS": c.flags}}
			if c.startsClean {
				first.earlier = nil
			}
			configured = h.run(first)
			var got string
			second := h.run(step{id: "build", sources: sources, time: first.time, ancestors: []result{configured}, earlier: &built, run: func(dir string) {
				dependencies, _ := os.ReadFile(filepath.Join(dir, "out/dependencies"))
				object, _ := os.ReadFile(filepath.Join(dir, "out/object"))
				kind, _, _ := strings.Cut(string(dependencies), "attempt-")
				got = kind + " " + string(object)
			}})
			if got != c.want || !strings.Contains(second.origin+second.unfit, c.wantNote) {
				t.Errorf("%s: the second step has got %q, want %q; %s %s", name, got, c.want, second.origin, second.unfit)
			}
			if c.wantNote != "" {
				break
			}
			built = second
		}
	}
}

func TestAwaitClock(t *testing.T) {
	t.Parallel()
	soon := time.Now().Add(50 * time.Millisecond)
	must(t, awaitClock(t.Context(), soon, func(string) {}))
	if time.Now().Before(soon) {
		t.Error("it has not waited")
	}
	err := awaitClock(t.Context(), time.Now().Add(time.Hour), func(string) {})
	if err == nil || !strings.Contains(err.Error(), "1h0m0s behind") {
		t.Errorf("an hour ahead: %v", err)
	}
}
