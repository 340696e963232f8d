package mask

import (
	"strings"
	"testing"
)

func TestEscapeSequences(t *testing.T) {
	t.Parallel()
	const red, reset = "\x1b[01;31m\x1b[K", "\x1b[m\x1b[K"
	m := New("my-long-token", "ab\x1b[1mcd")
	for name, c := range map[string]struct{ text, want string }{
		"grep":              {"a my-" + red + "long" + reset + "-token b", "a ***" + red + reset + " b"},
		"colored beginning": {red + "my" + reset + "-long-token", red + "***" + reset},
		"tput":              {"my\x1b(B\x1b[m-long\x1b[m\x0f-token", "***\x1b(B\x1b[m\x1b[m\x0f"},
		"text of a link":    {"my-\x1b]8;;u\along\x1b]8;;\x1b\\-token", "***\x1b]8;;u\a\x1b]8;;\x1b\\"},
		"URL of a link":     {"\x1b]8;;my-long-token\ax", "\x1b]8;;***\ax"},
		"broken sequence":   {"\x1b[my-long-token", "\x1b[***"},
		"unfinished title":  {"\x1b]0;\nmy-" + red + "long-token", "\x1b]0;\n***" + red},
		"part of the value": {"ab\x1b[1mcd", "***"},
		"near miss":         {"my" + red + "-" + reset, "my" + red + "-" + reset},
		"cut off":           {"my" + red + "-long-to", "***"},
	} {
		for cut := range len(c.text) {
			s := m.Stream()
			first := string(s.Write(nil, []byte(c.text[:cut])))
			restarted := m.Resume(s.State())
			got := first + string(s.Flush(s.Write(nil, []byte(c.text[cut:]))))
			if got != c.want {
				t.Errorf("%s, split at %d: got %q, want %q", name, cut, got, c.want)
			}
			got = first + string(restarted.Flush(restarted.Write(nil, []byte(c.text[cut:]))))
			if strings.Contains(got, "long") || strings.Contains(got, "ken") {
				t.Errorf("%s, restarted at %d: got %q", name, cut, got)
			}
		}
	}
}

func TestEndlessSequencesAreNotHeldBack(t *testing.T) {
	t.Parallel()
	s := New("my-long-token").Stream()
	out := s.Write(nil, []byte("my"+strings.Repeat("\x1b[m", maxStyled)))
	held := len(s.text)
	out = s.Write(out, []byte("-long-token\nnext\n"))
	if held > maxPattern || string(out) != "***\nnext\n" {
		t.Errorf("held %d bytes, and got %.100q", held, out)
	}
}
