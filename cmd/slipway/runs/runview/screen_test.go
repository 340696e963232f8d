package runview

import (
	"bytes"
	"testing"
)

// What a log has of a line stands before the state, until the line has its end.
func TestScreenBeginning(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	s := &screen{w: &out, live: true}
	for _, step := range []struct {
		do   func()
		want string
	}{
		{func() { s.sticky("running") }, "running"},
		{func() { s.Beginning("a", "Continue?") }, "\r\x1b[KContinue?  [running]"},
		{func() { s.Beginning("a", "Continue?") }, ""},
		{func() { s.Beginning("b", "") }, ""},
		{func() { s.line("b | one") }, "\r\x1b[Kb | one\nContinue?  [running]"},
		{func() { s.Beginning("a", "") }, "\r\x1b[Krunning"},
		{s.close, "\r\x1b[K"},
	} {
		out.Reset()
		step.do()
		if got := out.String(); got != step.want {
			t.Errorf("%q is written, want %q", got, step.want)
		}
	}
}
