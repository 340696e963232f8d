package supervisor

import (
	"log/slog"
	"os"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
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
