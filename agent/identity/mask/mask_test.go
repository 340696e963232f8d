package mask

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestString(t *testing.T) {
	t.Parallel()
	const password = `p@ss w/ö"rd<'!`
	for name, c := range map[string]struct{ secret, text, want string }{
		"plain":              {"hunter2", "a hunter2 b hunter2", "a *** b ***"},
		"near miss":          {"hunter2", "hunter hunter", "hunter hunter"},
		"overlapping":        {"abab", "xabababx", "x***x"},
		"trailing newline":   {"hunter2\n", "[hunter2]", "[***]"},
		"blank":              {" \n", "a b\n", "a b\n"},
		"lines":              {"{\n  \"key\": \"k1\"\n}", "{\r\n> \"key\": \"k1\"\r\n}", "{\r\n> ***\r\n}"},
		"short lines":        {"ab\ncd", "ab\ncd\n", "***\n***\n"},
		"only punctuation":   {"#\n!", "#\n!", "***\n***"},
		"base64":             {"hunter2", "aHVudGVyMg==", "***"},
		"base64 of echo":     {"hunter2", "aHVudGVyMgo=", "***o="},
		"basic auth":         {"hunter2", "Basic Ym9iOmh1bnRlcjI=", "Basic Ym9iOm***I="},
		"query":              {password, "?p=p%40ss+w%2F%C3%B6%22rd%3C%27%21&x", "?p=***&x"},
		"encodeURIComponent": {password, "p%40ss%20w%2F%C3%B6%22rd%3C'!", "***"},
		"Python's quote":     {password, "p%40ss%20w/%C3%B6%22rd%3C%27%21", "***"},
		"jq":                 {password, `{"p":"p@ss w/ö\"rd<'!"}`, `{"p":"***"}`},
		"Python's json":      {password, `"p@ss w/\u00f6\"rd<'!"`, `"***"`},
		"PHP's json":         {password, `"p@ss w\/\u00f6\"rd<'!"`, `"***"`},
		"Go's JSON, Latin-1": {"caf\xe9&crème", `"caf\ufffd\u0026crème"`, `"***"`},
		"Go's JSON, U+2028":  {"é\u2028<pw", `"é\u2028\u003cpw" "é\u2028<pw"`, `"***" "***"`},
		"decoded Latin-1":    {"caf\xe9\"pw", "caf\ufffd\"pw caf\ufffd\\\"pw", "*** ***"},
		"multi-line JSON":    {"one\ntwo", `"one\ntwo"`, `"***"`},
		"bash -x":            {password, `+ login 'p@ss w/ö"rd<'\''!'`, `+ login '***'`},
	} {
		if got := New(c.secret).String(c.text); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func wrap(text string, width int, newline string) string {
	var b strings.Builder
	for ; len(text) > width; text = text[width:] {
		b.WriteString(text[:width] + newline)
	}
	return b.String() + text + newline
}

// base64(1) wraps its output, and the break may fall anywhere in the secret.
func TestWrappedBase64(t *testing.T) {
	t.Parallel()
	const secret = "correct-horse-battery-staple"
	m := New(secret)
	for offset := range 120 {
		text := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("\x00", offset) + secret + "\x00\x00\x00"))
		for _, newline := range []string{"\n", "\r\n"} {
			in := wrap(text, 76, newline)
			got := m.String(in)
			// Zero bytes encode as A. One character at each end of the secret mixes both.
			if left := strings.NewReplacer("A", "", "=", "", "*", "", newline, "").Replace(got); len(left) > 2 {
				t.Errorf("offset %d: %q", offset, got)
			}
			byLine, rest := m.Lines(), ""
			for line := range strings.SplitSeq(in, newline) {
				rest += byLine.Mask(line)
			}
			if left := strings.NewReplacer("A", "", "=", "", "*", "").Replace(rest); len(left) > 2+minDerived-1 {
				t.Errorf("offset %d, line by line: %q", offset, rest)
			}
			if strings.Count(got, newline) != strings.Count(in, newline) {
				t.Errorf("offset %d: the lines have changed: %q", offset, got)
			}
		}
	}
}

func TestHoldsBackOnlyWhatMayBeSecret(t *testing.T) {
	t.Parallel()
	s := New("correct-horse").Stream()
	for _, c := range []struct{ in, want string }{
		{"Password: ", "Password: "}, {"corr", ""}, {"\n", "corr\n"}, {"x corr", "x "}, {"ect-horse!", "***!"}, {"correct-ho", ""},
	} {
		if got := string(s.Write(nil, []byte(c.in))); got != c.want {
			t.Errorf("%q gives %q, want %q", c.in, got, c.want)
		}
	}
	if stored, _ := json.Marshal(s.State()); strings.Contains(string(stored), "corr") {
		t.Errorf("the state contains input: %s", stored)
	}
	if got := New("another-secret!").Resume(s.State()).Flush(nil); len(got) > 0 {
		t.Errorf("the state of another masker gives %q", got)
	}
	if got := string(New("correct-horse", "more").Resume(s.State()).Write(nil, []byte("rse\nnext\n"))); got != "***\nnext\n" {
		t.Errorf("the rest of a secret after the state of another masker gives %q", got)
	}
	if got := string(s.Flush(nil)); got != Replacement {
		t.Errorf("a secret that is cut off gives %q", got)
	}
}

// No encoding of a secret survives, and neither splitting the input nor restarting from the
// stored state changes the output.
func FuzzStream(f *testing.F) {
	f.Add("hunter2", "other", "before ", " after", []byte{1, 3, 0, 7})
	f.Add("\x16&\x84\x13", "$000", "\xe9", "\n\n\r\r", []byte{5, 60, 2})
	f.Add("hunter2", "mhu", "\x1b[1mhun\x1b[m", "ter2\x1b]8;;", []byte{0, 2})
	f.Add("aab", "aabaab", "aaa", "aaab\n", []byte{0})
	f.Add("-----BEGIN KEY-----\n"+strings.Repeat("QUJD", 16)+"\n-----END KEY-----\n", "BEGIN", "é\xff", "\r\n", []byte{5, 60, 2})
	f.Add(strings.Repeat("long secret ", 12), "ng se", strings.Repeat("x", 59), "", []byte{76, 0, 0, 1})
	f.Fuzz(func(t *testing.T, secret, other, before, after string, sizes []byte) {
		m := New(secret, other)
		if strings.TrimSpace(secret) == "" || len(sizes) == 0 {
			return
		}
		quoted, _ := json.Marshal(secret)
		embedded := base64.StdEncoding.EncodeToString([]byte(before + secret + after))
		forms := []string{url.QueryEscape(secret), string(quoted[1 : len(quoted)-1]), base64.URLEncoding.EncodeToString([]byte(secret))}
		text := before + secret + after + strings.Join(forms, after) + "\n" + wrap(embedded, 64, "\r\n") + before

		s := m.Stream()
		want := string(s.Flush(s.Write(nil, []byte(text))))
		if len(secret) >= 6 { // then its share of the embedding is long enough to be masked
			forms = append(forms, embedded)
		}
		for _, form := range append(forms, lines(strings.TrimSpace(secret))...) {
			if !strings.Contains(form, "*") && strings.Contains(want, form) {
				t.Errorf("%q is in the output %q", form, want)
			}
		}

		var got []byte
		s = m.Stream()
		for i, rest := 0, []byte(text); len(rest) > 0; i++ {
			n := min(len(rest), 1+int(sizes[i%len(sizes)]))
			got, rest = s.Write(got, rest[:n]), rest[n:]
			stored, err := json.Marshal(s.State())
			var st State
			if err != nil || json.Unmarshal(stored, &st) != nil {
				t.Fatalf("cannot store %+v: %v", s.State(), err)
			}
			holdsEscapes := len(s.text) > 0 && s.styled() // a restart then masks the rest of the line
			if i%3 > 0 && !holdsEscapes {
				s = m.Resume(st)
			}
		}
		if got = s.Flush(got); string(got) != want {
			t.Errorf("in pieces: %q\nas one:    %q", got, want)
		}
	})
}

func BenchmarkStream(b *testing.B) {
	var secrets []string
	for i := range 10 {
		secrets = append(secrets, fmt.Sprintf("secret-%d/0123456789+abcdefghijklmnop", i))
	}
	s, line := New(secrets...).Stream(), []byte(strings.Repeat("compiling package ", 5)+"\n")
	var out []byte
	b.SetBytes(int64(len(line)))
	for b.Loop() {
		out = s.Write(out[:0], line)
	}
}

func TestLinesKeepOtherText(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", wrapWidth)
	for _, m := range []*Masker{nil, New("correct-horse")} {
		byLine := m.Lines()
		for _, line := range []string{"", long + "co", "rn", long + "c", "", "a\rb", long + "\r", "end"} {
			if got := byLine.Mask(line); got != line {
				t.Errorf("%q became %q", line, got)
			}
		}
	}
}

//test:norace // slow, and without goroutines
func TestLargeSecretsAreBounded(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const size = 64 << 10
	random := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var pairs strings.Builder
	for i := 0; pairs.Len() < size; i++ {
		fmt.Fprintf(&pairs, "pw=%d'\"/ é\n", i)
	}
	for name, secret := range map[string]string{
		"binary": string(random), "many values": pairs.String(), "periodic": strings.Repeat("a", size),
		"nested": strings.Repeat("a: [", size/4), "assignments": strings.Repeat("pw=", size/3),
	} {
		m := New(secret)
		if cost := m.all.size + patternCost*len(m.all.patterns); cost > 16<<20 {
			t.Errorf("%s: %d patterns take %d bytes", name, len(m.all.patterns), cost)
		}
		s := m.Stream()
		var out []byte
		for piece := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString([]byte(secret))), 1000) {
			if out = s.Write(out, piece); len(s.text) > maxPattern {
				t.Fatalf("%s: %d bytes are held back", name, len(s.text))
			}
		}
		if got := string(s.Flush(out)); got != Replacement {
			t.Errorf("%s: got %.100q", name, got)
		}
	}
}
