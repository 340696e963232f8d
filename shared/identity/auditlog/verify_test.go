package auditlog

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	signer = NewSigner("c1", []byte("seed"))
	noon   = time.Date(2026, 1, 1, 12, 0, 0, 5, time.UTC)
)

// export returns the lines of a log of n entries, with a checkpoint behind the fourth. The entry
// numbered forged has other content, and hashes to match.
func export(n, forged int) []string {
	var link ci.AuditLink
	lines := []string{""}
	for i := 1; i <= n; i++ {
		e := &ci.AuditEntry{Index: uint64(i), At: noon, Actor: ci.Actor{Kind: ci.ActorUser, Name: "ada:<ü>"}, Action: "run.create", Reason: "a\nb"}
		if i == forged {
			e.Reason = "forged"
		}
		link = link.Append(e)
		if lines = append(lines, EntryLine(e)); i == 4 {
			lines = append(lines, CheckpointLine(signer.Checkpoint(e)))
		}
	}
	lines[0] = signer.Header(link, noon)
	return lines
}

func options(t testing.TB) Options {
	key, err := ParseKey(signer.PublicKey() + "\n")
	if err != nil {
		t.Fatal(err)
	}
	return Options{Key: key}
}

func problems(t *testing.T, lines []string, opt Options) string {
	t.Helper()
	report, err := Verify(strings.NewReader(strings.Join(lines, "\r\n")), opt)
	if err != nil {
		return "error"
	}
	var found []string
	for _, p := range report.Problems {
		found = append(found, fmt.Sprintf("%s %d-%d", p.Kind, p.From, p.To))
	}
	if report.Valid != (len(found) == 0) {
		t.Errorf("valid is %v with the problems %v", report.Valid, found)
	}
	return strings.Join(found, ", ")
}

func TestVerifyNamesWhatDiffers(t *testing.T) {
	good := export(8, 0) // entries 1 to 4 are at their index, 5 to 8 one later
	with := func(i int, line string) []string { return slices.Replace(slices.Clone(good), i, i+1, line) }
	edit := func(i int, old, text string) []string { return with(i, strings.Replace(good[i], old, text, 1)) }
	var fourth ci.AuditEntry
	fourth.Seq = 4
	for name, c := range map[string]struct {
		lines []string
		want  string
	}{
		"intact":               {good, ""},
		"empty log":            {export(0, 0), ""},
		"changed":              {edit(2, "ada", "eve"), "changed 2-2"},
		"changed last":         {edit(9, "ada", "eve"), "changed 8-8"},
		"changed number":       {edit(3, `"seq":3`, `"seq":7`), "changed 3-3"},
		"shadowed key":         {edit(2, `{`, `{"ACTOR":"user:eve",`), "changed 2-2"},
		"one hash recomputed":  {with(2, export(8, 2)[2]), "changed 2-3"},
		"all hashes redone":    {slices.Concat(good[:6], export(8, 6)[6:]), "changed 5-8"},
		"early hashes redone":  {slices.Concat(good[:1], export(8, 2)[1:5], good[5:6], export(8, 2)[6:]), "changed 1-4"},
		"missing":              {slices.Concat(good[:2], good[4:]), "missing 2-3"},
		"missing first":        {slices.Concat(good[:1], good[2:]), "missing 1-1"},
		"swapped":              {slices.Concat(good[:2], good[3:4], good[2:3], good[4:]), "reordered 2-2"},
		"moved up":             {slices.Concat(good[:2], good[8:9], good[2:8], good[9:]), "reordered 2-6"},
		"repeated":             {slices.Concat(good[:3], good[2:]), "inserted 2-2"},
		"appended":             {slices.Concat(good, export(9, 0)[10:]), "inserted 9-9"},
		"cut at a checkpoint":  {good[:6], "truncated 5-8"},
		"cut within a line":    {with(9, good[9][:40]), "unreadable 0-0, truncated 8-8"},
		"header only":          {good[:1], "truncated 1-8"},
		"header shortened":     {edit(0, `"seq":8`, `"seq":4`)[:5], "signature 0-0"},
		"checkpoint as header": {with(0, `{"format":"`+format+`",`+good[5][1:])[:5], "signature 0-0"},
		"another key":          {with(0, NewSigner("c1", nil).Header(ci.AuditLink{}, noon))[:1], "signature 0-0"},
		"forged checkpoint":    {with(5, CheckpointLine(NewSigner("c1", nil).Checkpoint(&fourth))), "signature 0-0"},
		"no header":            {good[1:], "error"},
		"empty file":           {nil, "error"},
	} {
		if got := problems(t, c.lines, options(t)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A holder of the key can sign another history, but not one that extends an earlier export.
func TestVerifyAgainstAnEarlierExport(t *testing.T) {
	opt := options(t)
	head, err := ReadHead(strings.NewReader(export(6, 0)[0]), opt.Key)
	if err != nil {
		t.Fatal(err)
	}
	opt.Previous = &head
	for want, lines := range map[string][]string{"": export(8, 0), "rewritten 1-6": export(8, 2), "rewritten 5-6": export(4, 0)} {
		if got := problems(t, lines, opt); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestVerifyFrom(t *testing.T) {
	lines, opt := slices.Delete(export(8, 0), 1, 4), options(t)
	for from, want := range map[uint64]string{4: "", 6: "", 3: "missing 3-3", 9: "error"} {
		if opt.From = from; problems(t, lines, opt) != want {
			t.Errorf("from %d: got %q, want %q", from, problems(t, lines, opt), want)
		}
	}
}

// The expected hash is sha256sum of the text that docs/reference/audit.md#format specifies.
func TestHashIsStable(t *testing.T) {
	e := &ci.AuditEntry{Index: 7, At: noon, Actor: ci.System, Action: "a", After: "é"}
	if got := (ci.AuditLink{}).Append(e).Hash; got != "01ef9e0ed5b686e798e6d4e3ca010f2fca8e47e291125f52bfca7bfcc7e1dbf4" {
		t.Errorf("the hash is %s, which would invalidate stored chains", got)
	}
}

func TestEveryFieldIsHashedAndExported(t *testing.T) {
	var zero ci.AuditEntry
	for field := range reflect.TypeOf(zero).Fields() {
		var e ci.AuditEntry
		switch v := reflect.ValueOf(&e).Elem().FieldByIndex(field.Index); {
		case field.Name == "At":
			e.At = noon
		case field.Name == "Actor":
			e.Actor = ci.System
		case v.CanUint():
			v.SetUint(1)
		default:
			v.SetString("x")
		}
		if EntryLine(&e) == EntryLine(&zero) || field.Name != "Hash" && e.ChainHash() == zero.ChainHash() {
			t.Errorf("%s is missing from the export or the hash", field.Name)
		}
	}
}

// A valid export has exactly the entries that were signed.
func FuzzVerify(f *testing.F) {
	good := export(5, 0)
	f.Add([]byte(strings.Join(good[1:], "\n")))
	f.Add([]byte(good[2] + "\n" + good[1] + "\n{\"checkpoint\":{}}"))
	opt := options(f)
	f.Fuzz(func(t *testing.T, body []byte) {
		report, err := Verify(bytes.NewReader(append([]byte(good[0]+"\n"), body...)), opt)
		if err != nil || !report.Valid {
			return
		}
		lines := slices.DeleteFunc(strings.Split(strings.ReplaceAll(string(body), "\r", ""), "\n"), func(line string) bool {
			return strings.TrimSpace(line) == "" || line == good[5]
		})
		if !slices.Equal(lines, slices.Concat(good[1:5], good[6:])) {
			t.Errorf("accepted %q", body)
		}
	})
}
