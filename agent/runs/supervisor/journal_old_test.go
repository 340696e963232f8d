package supervisor

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Older agents reused journal files. Lines of the previous attempt do not count, and a file
// that has no others is deleted.
func TestLinesOfAnother(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	j, err := OpenJournal(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	line := func(id string) string { return `{"Assignment":{"Attempt":"` + id + `"},"Stage":"ended"}` + "\n" }
	for name, text := range map[string]string{"mixed": line("mixed") + line("before"), "stale": line("before"), ".spare-a": line("a"), ".spare-b": "\n\n"} {
		if err := os.WriteFile(j.name(ci.AttemptID(name)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := j.Load(); err != nil || len(got) != 1 || got[0].Assignment.Attempt != "mixed" {
		t.Errorf("%v, %v", got, err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("%v are left, %v", left, err)
	}
}

// The file has every field that 0.8.0 journals, at any depth, and was written by that release. A field that is renamed
// or removed would lose its value without an error, and so is missing from what this version writes again.
func TestEntryOfPreviousReleaseLosesNothing(t *testing.T) {
	t.Parallel()
	stored, err := os.ReadFile("testdata/journal-0.8.0.json")
	if err != nil {
		t.Fatal(err)
	}
	j, err := OpenJournal(t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	const attempt = "Attempt"
	err = os.WriteFile(j.name(attempt), stored, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	entries, err := j.Load()
	if err != nil || len(entries) != 1 {
		t.Fatalf("loaded %d entries: %v", len(entries), err)
	}

	// The first line is an entry with only its ID, which shows the fields that are omitted when empty.
	err = errors.Join(j.Remove(attempt), j.Put(&Entry{Assignment: wire.Assignment{Attempt: attempt}}), j.Put(&entries[0]))
	if err != nil {
		t.Fatal(err)
	}
	written, err := os.ReadFile(j.name(attempt))
	if err != nil {
		t.Fatal(err)
	}
	diff := cmp.Diff(strings.Split(string(stored), ","), strings.Split(string(written), ","))
	if diff != "" {
		t.Errorf("the journal's format has changed (-0.8.0 +now):\n%s", diff)
	}
}
