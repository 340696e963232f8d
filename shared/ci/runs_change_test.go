package ci

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

func TestNewChange(t *testing.T) {
	for message, want := range map[string]string{
		"Round refunds\n\nThe body.":        "Round refunds",
		"\n \r\n\tRound \t refunds \r\nx":   "Round refunds",
		"\x1b[2Jclear\x00\x07\u009b":        "[2Jclear",
		"one\rtwo\u2028three":               "one two three",
		"safe \u202egnp.exe\u2066":          "safe gnp.exe",
		"caf\xe9":                           "caf\ufffd",
		"👩\u200d💻 $(id) <b>`x`":             "👩\u200d💻 $(id) <b>`x`",
		strings.Repeat("a", MaxSubject):     strings.Repeat("a", MaxSubject),
		strings.Repeat("é", 1<<16):          strings.Repeat("é", 78) + "…",
		strings.Repeat(" ", 1000) + "spare": "spare",
	} {
		if got := NewChange(Change{Subject: message}).Subject; got != want {
			t.Errorf("%.40q gives %q, want %q", message, got, want)
		}
	}
	if c := NewChange(Change{Subject: " \n\x00", Verified: true}); c != nil {
		t.Errorf("an empty message gives %+v", c)
	}
}

func FuzzNewChange(f *testing.F) {
	f.Add("Round\xff refunds\n\nbody")
	f.Add(strings.Repeat("界 ", 100))
	f.Fuzz(func(t *testing.T, text string) {
		c := NewChange(Change{Subject: text})
		if c == nil {
			return
		}
		if len(c.Subject) > MaxSubject || !utf8.ValidString(c.Subject) || strings.ContainsFunc(c.Subject, unicode.IsControl) {
			t.Errorf("the subject is %q", c.Subject)
		}
		if again := NewChange(*c); *again != *c {
			t.Errorf("%q changes again, to %q", c.Subject, again.Subject)
		}
	})
}

func TestRepoName(t *testing.T) {
	for url, want := range map[string]string{
		"https://github.com/acme/shop.git":       "acme/shop",
		"https://ann:pw@git.test/sub/acme/shop/": "acme/shop",
		"https://git.test/shop.git?token=pw":     "shop",
		"https://ann:pw@git.test":                "",
		"ssh://git@git.test:2222/acme/shop":      "acme/shop",
		"git@github.com:acme/shop.git":           "acme/shop",
		"/srv/git/shop.git":                      "shop",
		"/srv/a:b/shop/.git":                     "shop",
		"file:///srv/git/shop":                   "shop",
		"":                                       "uploaded",
	} {
		if got := RepoName(Source{Repo: url}, &Change{Repo: "uploaded"}); got != want {
			t.Errorf("%q gives %q, want %q", url, got, want)
		}
	}
}

func TestParseRunName(t *testing.T) {
	if workflow, n, ok := ParseRunName(RunName("C# build", 12)); !ok || workflow != "C# build" || n != 12 {
		t.Errorf("got %q, %d, %t", workflow, n, ok)
	}
	for _, name := range []string{"", "12", "#12", "ci#", "ci#0", "ci#-1", "ci#+1", "ci#1x", "ci#99999999999"} {
		if _, _, ok := ParseRunName(name); ok {
			t.Errorf("%q is accepted", name)
		}
	}
}
