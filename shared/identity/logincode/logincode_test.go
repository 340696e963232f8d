package logincode

import (
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	t.Parallel()
	code := For("verifier")
	if code == For("another") || len(code) != 19 {
		t.Fatalf("code %q", code)
	}
	sloppy := " " + strings.NewReplacer("-", " ", "0", "o", "1", "l").Replace(strings.ToLower(code)) + "\n"
	for _, typed := range []string{code, sloppy} {
		if got, err := Parse(typed); err != nil || got != code {
			t.Errorf("Parse(%q) = %q, %v", typed, got, err)
		}
	}
	for _, typed := range []string{"", code[:18], code + "0", code[5:9] + code[:4] + code[9:]} {
		if _, err := Parse(typed); err == nil {
			t.Errorf("Parse(%q) succeeded", typed)
		}
	}
}

func TestParseRefusesOtherSymbolsWithValidChecksum(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"0123456U89ABCD", "0123456\x7f89ABCD", "01234\ufffd89ABCD"} {
		code, err := Parse(format(body))
		if err == nil {
			t.Errorf("accepted %q", code)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(For("verifier"))
	f.Fuzz(func(t *testing.T, typed string) {
		if code, err := Parse(typed); err == nil {
			if again, err := Parse(code); err != nil || again != code {
				t.Errorf("Parse(%q) = %q, %v", code, again, err)
			}
		}
	})
}
