package state

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A log or snapshot from a newer version is refused, with an error that names the required version.
func TestLevel(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	old := saved(t, w.s).Len()
	w.must(&RaiseLevel{Level: 0, Version: "v0.1"})
	if n := saved(t, w.s).Len(); n > old+100 || w.s.View().Level() != 0 {
		t.Errorf("level %d, a snapshot of %d bytes after %d", w.s.View().Level(), n, old)
	}
	w.must(&RaiseLevel{Level: Level, Version: "v1.0"})
	w.must(&RaiseLevel{Level: 0, Version: "v0.1"})
	again := New()
	if err := again.Restore(saved(t, w.s)); err != nil || again.View().Level() != Level || again.Hash() != w.s.Hash() {
		t.Errorf("level %d in a snapshot: %v", again.View().Level(), err)
	}
	refused := func(what string, err error, want string) {
		t.Helper()
		if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", what, err)
		}
	}
	newer := RaiseLevel{Level: Level + 1, Version: "v9.8"}
	data, err := EncodeEntry(Entry{Commands: []Command{{Actor: ci.System, Op: &newer}}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = DecodeEntry(data)
	refused("the log", err, "start slipway v9.8")
	w.s.t.level = newer
	w.s.publish()
	refused("a snapshot", New().Restore(saved(t, w.s)), "start slipway v9.8")
	head := append([]byte(snapshotMagic), snapshotVersion+1)
	refused("another snapshot", New().Restore(bytes.NewReader(head)), "or a later one")
	data, err = EncodeEntry(Entry{Commands: []Command{{Actor: ci.System, Op: panics{}}}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = DecodeEntry(data)
	refused("an op", err, `"panics"`)
	_, err = DecodeEntry([]byte{codecCBOR + 1})
	refused("a codec", err, "codec")
}

// An op with a level is kept out of the log until all members can read it.
func TestNewOpsHaveALevel(t *testing.T) {
	t.Parallel()
	first, err := os.ReadFile("testdata/level0.txt")
	if err != nil {
		t.Fatal(err)
	}
	for name := range opFactories {
		if old := slices.Contains(strings.Fields(string(first)), name); old == (levels[name] > 0) && name != "cluster.level" {
			t.Errorf("op %s has level %d: one of level0.txt has none, and all later ones have one", name, levels[name])
		}
	}
}

// releasedOps lists the ops of the last release, one "name level" a line. It is regenerated with releasedSchema.
const releasedOps = "testdata/released-ops.txt"

// A released coordinator halts on an unknown op, so a new op must not have a released level.
func TestStoredSchemaOnlyGrowsInOps(t *testing.T) {
	t.Parallel()
	current := map[string]int{}
	for name := range opFactories {
		current[fmt.Sprintf("%s %d\n", name, levels[name])] = levels[name]
	}
	if recordsRelease() {
		lines := slices.Sorted(maps.Keys(current))
		err := os.WriteFile(releasedOps, []byte(strings.Join(lines, "")), 0o644)
		if err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(releasedOps)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		_, exists := current[line]
		if !exists {
			t.Errorf("the released op %q was renamed, removed or given another level", line)
		}
		delete(current, line)
	}
	next := nextLevel(t)
	for line, level := range current {
		if level != next || Level != next {
			t.Errorf("the new op %q needs level %d, and Level must be %[2]d", line, next)
		}
	}
}

// releasedLevel has the last release's Level. It is regenerated with releasedSchema.
const releasedLevel = "testdata/released-level.txt"

// recordsRelease reports whether the tests must record this commit as the last release.
func recordsRelease() bool { return os.Getenv("SLIPWAY_RELEASE") != "" }

// nextLevel returns the level of all additions since the last release.
func nextLevel(t *testing.T) int {
	t.Helper()
	if recordsRelease() {
		return Level + 1
	}
	text, err := os.ReadFile(releasedLevel)
	if err != nil {
		t.Fatal(err)
	}
	released, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return released + 1
}

func TestStoredSchemaOnlyGrowsByOneLevel(t *testing.T) {
	t.Parallel()
	if recordsRelease() {
		err := os.WriteFile(releasedLevel, fmt.Appendln(nil, Level), 0o644)
		if err != nil {
			t.Fatal(err)
		}
	}
	next := nextLevel(t)
	if BaseLevel != next-1 && !recordsRelease() {
		t.Errorf("BaseLevel is %d, want the released level %d", BaseLevel, next-1)
	}
	if Level != next-1 && Level != next {
		t.Errorf("Level is %d, want the released level %d or the next one", Level, next-1)
	}
}
