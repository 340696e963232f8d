package logmatch

import (
	"bytes"
	"math/rand/v2"
	"regexp"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func TestEqualsPlainMatching(t *testing.T) {
	t.Parallel()
	escapes := regexp.MustCompile(`\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[ -/]*[0-~])`)
	pieces := []string{"a", "A", "z", "Z", "@", "[", "`", "{", "s", "ſ", "k", "K", "é", "É", "\u0130", "\u212a", "1", " ", "\xff", "\x1b", "\x1b[1m", "\x1b]", "\a", "\\"}
	rng := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for _, query := range []string{"a", "aZ", "@", "`", "{", "é", "s", "K", "i", "as?", "(az)+1", "a|z", "^z.*k$", "(?i)S1", "a{0}z", `\[a`} {
		for mode := range 4 {
			isRegex, caseSensitive := mode&1 != 0, mode&2 != 0
			m, err := New(query, isRegex, caseSensitive)
			if err != nil {
				t.Fatal(err)
			}
			plain := regexp.MustCompile(map[bool]string{false: "(?i)"}[caseSensitive] + query)
			for range 500 {
				var line []byte
				for range rng.IntN(14) {
					line = append(line, pieces[rng.IntN(len(pieces))]...)
				}
				stripped := escapes.ReplaceAll(line, nil)
				want := plain.Match(stripped)
				switch {
				case !isRegex && caseSensitive:
					want = bytes.Contains(stripped, []byte(query))
				case !isRegex:
					want = bytes.Contains(bytes.ToLower(stripped), bytes.ToLower([]byte(query)))
				}
				text, at := m.Find(line)
				if !bytes.Equal(text, stripped) || (at >= 0) != want {
					t.Fatalf("%q (regex %t, case %t) in %q: %d in %q, want %t in %q", query, isRegex, caseSensitive, line, at, text, want, stripped)
				}
			}
		}
	}
}
