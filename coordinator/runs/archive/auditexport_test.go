package archive

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/identity/auditlog"
)

// record adds n entries, with the reasons "<name> 1." and so on, and archives what is due.
func (b *bed) record(n int, name string) {
	b.addEntries(n, name)
	b.drain()
}

func (b *bed) addEntries(n int, name string) {
	var cmds []state.Command
	for i := range n {
		reason := fmt.Sprintf("%s %d.%s", name, i+1, strings.Repeat(" ", 300))
		if cmds = append(cmds, state.Command{Op: &state.RecordRefusal{Action: "a", Reason: reason}}); len(cmds) == 300 || i == n-1 {
			b.apply(cmds...)
			cmds = nil
		}
	}
}

// verify exports the log, calls between after each page, and returns the head and the problems.
func (b *bed) verify(between func()) string {
	b.t.Helper()
	var export strings.Builder
	for cursor, first := "", true; first || cursor != ""; first = false {
		text, next, _, err := b.k.Archive.ExportAudit(b.t.Context(), b.s.View(), cursor)
		if err != nil {
			b.t.Fatal(err)
		}
		export.WriteString(text)
		if cursor = next; next != "" && between != nil {
			between()
		}
	}
	key, _ := auditlog.ParseKey(auditkey.PublicKey(b.s.View()))
	report, err := auditlog.Verify(strings.NewReader(export.String()), auditlog.Options{Key: key})
	if err != nil {
		b.t.Fatal(err)
	}
	result := fmt.Sprint(report.Head.Seq, " entries")
	for _, p := range report.Problems {
		result += fmt.Sprintf(", %s %d-%d", p.Kind, p.From, p.To)
	}
	return result
}

// chainedBed has 2,500 entries from before the chain, of which 2,000 were archived without
// hashes, and 2,000 later ones.
func chainedBed(t *testing.T) *bed {
	b := newBed(t)
	b.addEntries(2500, "old")
	for { // not drain, which starts the chain
		v := b.s.View()
		piece := b.k.Policy.audit(v, time.Now())
		if len(piece) == 0 {
			break
		}
		err := b.k.audit(t.Context(), v, piece)
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, started := b.s.View().AuditHead(); started {
		t.Fatal("the chain has started before the old entries were archived")
	}
	b.do(&state.RaiseLevel{Level: state.BaseLevel})
	b.drain()
	b.record(2000, "new")
	return b
}

func TestExportCoversOldAndArchivedEntries(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b, pages := chainedBed(t), 1
	got := b.verify(func() { pages++; b.record(1000, "meanwhile") })
	if got != "4500 entries" || pages != 2 {
		t.Errorf("got %s in %d pages", got, pages)
	}
	var snapshot, restored bytes.Buffer
	if err := b.s.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	b.record(1700, "undone")
	next, _, err := b.s.View().Rebase(&snapshot, ci.System, state.Stamp{Wall: b.wall})
	if err == nil {
		err = next.Persist(&restored)
	}
	if err != nil || b.s.Restore(&restored) != nil {
		t.Fatal("cannot restore: ", err)
	}
	if got := b.verify(nil); got != "5501 entries" {
		t.Errorf("after a restore: %s", got)
	}
	b.record(1000, "later")
	if got := b.verify(nil); got != "6501 entries" {
		t.Errorf("with pieces of two epochs: %s", got)
	}
}

func TestExportShowsChangesInTheBucket(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := chainedBed(t)
	a, keys := b.k.Archive, b.bucket.Keys()
	for _, c := range []struct {
		piece          int
		old, new, want string
	}{
		{2, "new 7.", "new 8.", "changed 2507-2507"},
		{2, "old 2007.", "old 2008.", "changed 2007-2007"},
		{0, "old 7.", "old 8.", "changed 2000-2001"}, // no hash was stored with it
		{3, "{", "damaged", "missing 3001-4000"},
	} {
		text, err := a.load(t.Context(), keys[c.piece])
		if err != nil || a.store(t.Context(), keys[c.piece], bytes.Replace(text, []byte(c.old), []byte(c.new), 1)) != nil {
			t.Fatal("cannot edit the piece: ", err)
		}
		if got := b.verify(nil); got != "4500 entries, "+c.want {
			t.Errorf("%q for %q: got %s, want %s", c.new, c.old, got, c.want)
		}
		if err := a.store(t.Context(), keys[c.piece], text); err != nil {
			t.Fatal(err)
		}
	}
}

// plainVault stores keys as they are, under the data key "dk".
type plainVault struct{ lost bool }

func (plainVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Key: "dk", Data: plaintext}, nil
}

func (v plainVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	if v.lost {
		return nil, ci.Errorf(ci.Unavailable, "no wrapping key")
	}
	return s.Data, nil
}

func TestExportAcrossKeyRotations(t *testing.T) {
	t.Parallel()
	b := chainedBed(t)
	rotate := func() {
		b.k.Archive.Vault = plainVault{}
		op, err := auditkey.New(t.Context(), b.s.View(), b.k.Archive.Vault)
		if err != nil {
			t.Fatal(err)
		}
		b.apply(state.Command{Op: &state.PutDataKeys{Keys: []ci.DataKey{{ID: "dk"}}}}, state.Command{Op: op})
	}
	rotate()
	b.record(1000, "first key")
	b.k.Archive.Vault = plainVault{lost: true}
	_, before := b.s.View().AuditEntries()
	b.record(1000, "lost key")
	if _, after := b.s.View().AuditEntries(); after == before {
		t.Error("a lost key stopped archiving")
	}
	rotate()
	if got := b.verify(nil); !strings.HasSuffix(got, " entries") {
		t.Errorf("an export with pieces of two retired keys: %s", got)
	}

	_, cursor, _, err := b.k.Archive.ExportAudit(t.Context(), b.s.View(), "")
	if err != nil || cursor == "" {
		t.Fatalf("the first page: cursor %q, %v", cursor, err)
	}
	rotate()
	if _, _, _, err := b.k.Archive.ExportAudit(t.Context(), b.s.View(), cursor); ci.KindOf(err) != ci.Conflict {
		t.Errorf("a page after a rotation: %v", err)
	}
}
