package actionsrunner

import (
	"fmt"
	"strings"
	"testing"
)

func TestMaskIsNeverLost(t *testing.T) {
	for _, c := range []struct{ name, script string }{
		{"unfinished stderr", `printf 'signing in' >&2; echo "::add-mask::$V"`},
		{"unfinished stdout", `printf 'signing in'; echo "::add-mask::$V" >&2`},
		{"stderr inside the command", `printf ::add-; echo noise >&2; echo "mask::$V"`},
		{"after a carriage return", `printf '50\r::add-mask::%s\rdone\r\n' "$V"`},
		{"no line break", `printf '::add-mask::%s' "$V"`},
		{"byte order mark and form feed", `printf '\357\273\277\f::add-mask::%s\n' "$V"`},
		{"old form inside a line", `echo "12:00 ##[add-mask]hidden%3Bvalue"`},
		{"resumed in another case", `echo ::stop-commands::abc; echo ::ABC::; echo "::add-mask::$V"`},
		{"use on stderr", `seq 20000; echo "::add-mask::$V"; echo "$V" >&2; seq 90000 >&2`},
		{"use on stdout", `seq 20000 >&2; echo "::add-mask::$V" >&2; echo "$V"; seq 90000`},
	} {
		t.Run(c.name, func(t *testing.T) {
			const job = "env: { V: hidden;value }\nsteps: [{ name: Mask, run: %q }, { run: echo is $V }]"
			log := new(trial).passes(t, fmt.Sprintf(job, c.script)).log.String()
			if strings.Contains(log, "hidden") || !strings.Contains(log, "is ***\n") {
				t.Errorf("the log has the value, and ends with:\n%s", log[max(len(log)-500, 0):])
			}
		})
	}
}

// The engine can deliver a container's value before its mask.
func TestFullBufferKeepsItsNewestLines(t *testing.T) {
	var text strings.Builder
	out := newOutput(newJobLog(&text))
	out.scheduled = true // no timer starts
	noise := strings.Repeat("noise\n", maxHeld/3)
	fmt.Fprintln(&out.stderr, noise+secret)
	if waiting := len(noise) - text.Len(); waiting > maxHeld {
		t.Errorf("%d bytes are waiting", waiting)
	}
	fmt.Fprintln(&out.stdout, "::add-mask::"+secret)
	out.finish()
	if got := text.String(); got != noise+"***\n" {
		t.Errorf("the log has %d bytes, and ends with %q", len(got), got[max(len(got)-50, 0):])
	}
}

func TestLinesOfAStream(t *testing.T) {
	long := strings.Repeat("x", maxLine-lineOverlap)
	rest := strings.Repeat("x", lineOverlap-4)
	for _, c := range []struct {
		name   string
		writes []string
		want   string
	}{
		{"line ends", []string{"a\r", "\n\r\n\rb\rc\n\nd"}, "a\n\nb\nc\n\nd\n"},
		{"masked value at the limit", []string{long + rest + secret[:4], secret[4:]}, long + "\n" + rest + "***\n"},
		{"long command", []string{"::set-output name=a::" + long + long, "end\n"}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var text strings.Builder
			log := newJobLog(&text)
			log.hide(secret)
			out := newOutput(log)
			for _, data := range c.writes {
				fmt.Fprint(&out.stdout, data)
			}
			out.finish()
			if got := text.String(); got != c.want {
				t.Errorf("the log has %d bytes, and ends with %q", len(got), got[max(len(got)-50, 0):])
			}
		})
	}
}
