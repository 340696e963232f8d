//go:build e2e

package zones

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// long is a run with a step on each agent, which writes a line every 100 ms until it is
// told to end, and one that follows them.
type long struct {
	w       *world
	id, dir string
	begun   time.Time
}

func (w *world) long(t testing.TB) *long {
	t.Helper()
	l := &long{w: w, dir: w.marks(t), begun: time.Now()}
	yaml, all := "timeout: 10m\ndefaults: { executor: process }\nsteps:\n", []string{}
	for _, a := range w.agents {
		all = append(all, a.host.name)
		yaml += fmt.Sprintf("- id: %[1]s\n  needs: []\n  tags: { host: %[1]s }\n  run: |\n    i=0; until [ -e %[2]s/go ]; do i=$((i+1)); echo line $i; sleep 0.1; done\n    echo $i > %[2]s/%[1]s\n", a.host.name, l.dir)
	}
	l.id = w.submit(t, yaml+"- { id: next, needs: ["+strings.Join(all, ", ")+"], run: exit 0 }\n")
	for _, name := range all {
		w.step(t, l.id, name, "runs", running)
	}
	return l
}

// passes lets the steps end, and wants each of them to have run once, with its whole log.
func (l *long) passes(t testing.TB) {
	t.Helper()
	if err := os.WriteFile(l.dir+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	onePass(t, l.w.final(t, l.id))
	for _, a := range l.w.agents {
		said, err := os.ReadFile(l.dir + "/" + a.host.name)
		if err != nil {
			t.Error(err)
			continue
		}
		lines, want := strings.Split(l.w.must(t, "--quiet", "logs", l.id+"/"+a.host.name, "--raw"), "\n"), strings.TrimSpace(string(said))
		for i, line := range lines[:len(lines)-1] {
			if line != fmt.Sprint("line ", i+1) {
				t.Errorf("line %d of %s is %q", i+1, a.host.name, line)
				break
			}
		}
		if got := fmt.Sprint(len(lines) - 1); got != want {
			t.Errorf("the log of %s has %s lines, the step wrote %s", a.host.name, got, want)
		}
	}
}
