package spec

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// Each list is followed by an item that prints "end". The output ends in "failed" if the shell fails.
var runLists = []struct {
	items    []string
	output   string
	warnings int
}{
	{[]string{"cd missing && echo a"}, "failed", 0},
	{[]string{"cd . && echo a", "cd . && echo b;"}, "a b end", 0},
	{[]string{"echo a && cd missing && echo b # note", "# more"}, "a failed", 0},
	{[]string{"echo é\ncd missing &&\n  echo b\n"}, "é failed", 0},
	{[]string{"cd missing &&", "echo a"}, "failed", 0},
	{[]string{"cd missing && echo \\", "a"}, "failed", 0},
	{[]string{"cd missing && { echo a || true; }"}, "failed", 0},
	{[]string{"cd missing && cat <<E\na\nE"}, "failed", 0},
	{[]string{"cat <<E && cd missing && echo c", "a && b", "E"}, "a && b failed", 0},
	{[]string{"cd . && cat <<E", "E"}, "end", 0},
	{[]string{"echo 'a && b", "c'"}, "a && b c end", 0},
	{[]string{"echo `echo \\`echo a\\`` && cd .", "cd missing && echo b"}, "a failed", 0},
	{[]string{"for d in missing .; do", "cd $d && echo a", "done"}, "failed", 0},
	{[]string{"if true; then", "cd missing && echo a", "else", "cd . && echo b", "fi"}, "failed", 0},
	{[]string{"case a in a)", "cd missing && echo a", ";;", "esac"}, "failed", 0},
	{[]string{"if cd missing && echo a", "then echo b; fi"}, "end", 0},
	{[]string{"cd missing && echo a\necho b"}, "b end", 1},
	{[]string{"cd missing && echo a &", "wait"}, "end", 1},
	{[]string{"cd missing && echo a || echo b"}, "b end", 0},
	{[]string{"set +e", "cd missing && echo a"}, "end", 0},
	{[]string{"(exit 3) && echo a", "echo $?"}, "3 end", 0},
	{[]string{"[ -f missing ] && echo a", "test -d missing && echo b", "! cd . && echo c"}, "end", 0},
	{[]string{"command -v missing >/dev/null && echo a", "echo x | grep -q y && echo b"}, "end", 0},
	{[]string{"cd missing && exit 0", "cd missing && { echo a; exit 1; }", "cd missing && true"}, "end", 0},
	{[]string{"cd . && [ -f missing ] && echo a"}, "end", 1},
	{[]string{"ls missing >/dev/null 2>&1 && echo a"}, "end", 1},
	{[]string{"cd missing && echo a", "cd . || exit $?"}, "failed", 0},
	{[]string{"cd missing && echo a", "trap 'echo $?' USR1"}, "failed", 0},
	{[]string{"[ -d . ] && cd missing && echo a"}, "end", 1},
	{[]string{"cd missing && found=1"}, "end", 1},
	{[]string{"! echo a"}, "a failed", 0},
	{[]string{"! true"}, "failed", 0},
	{[]string{"! cd missing"}, "end", 0},
	{[]string{"! echo a | grep a # note"}, "a failed", 0},
	{[]string{"cd . && ! echo a"}, "a failed", 0},
	{[]string{"cd missing || ! echo a"}, "a failed", 0},
	{[]string{"! echo a && ! echo b"}, "a failed", 0},
	{[]string{"for d in . missing; do", "! cd $d", "done"}, "failed", 0},
	{[]string{"! echo a", "echo $?"}, "a 1 end", 0},
	{[]string{"! echo a || true"}, "a end", 0},
	{[]string{"[ -d . ] && ! echo a"}, "a end", 1},
}

func TestFailedChainStopsARunList(t *testing.T) {
	t.Parallel()
	for _, shell := range [][]string{{"bash"}, {"dash"}, {"busybox", "sh"}} {
		t.Run(shell[0], func(t *testing.T) {
			t.Parallel()
			program, dir := needs.Program(t, shell[0]), t.TempDir()
			for _, c := range runLists {
				list, _ := json.Marshal([]any{c.items, "echo end"})
				w, problems := Parse([]byte(oneStep("run: "+string(list))), Options{})
				if w == nil || len(problems) != c.warnings {
					t.Fatalf("%q: want %d warnings, got %v", c.items, c.warnings, problems)
				}
				cmd := exec.CommandContext(t.Context(), program, append(shell[1:], "-ec", w.Steps[0].Run)...)
				cmd.Dir = dir
				out, err := cmd.Output()
				if err != nil {
					out = append(out, "failed"...)
				}
				if got := strings.Join(strings.Fields(string(out)), " "); got != c.output {
					t.Errorf("got %q, want %q from:\n%s", got, c.output, w.Steps[0].Run)
				}
				cmd = exec.CommandContext(t.Context(), program, append(shell[1:], "-nc", w.Steps[0].Run)...)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("the script is invalid: %s\n%s", out, w.Steps[0].Run)
				}
			}
		})
	}
}

func TestScriptsThatAreNotChecked(t *testing.T) {
	t.Parallel()
	for keys, warnings := range map[string]int{
		`run: "a && b\nc"`:                 1,
		`run: [a, b && c]`:                 0,
		`shell: node -e, run: [a && b, c]`: 0,
	} {
		w, problems := Parse([]byte(oneStep(keys)), Options{})
		if w == nil || len(problems) != warnings || strings.Contains(w.Steps[0].Run, statusCheck) {
			t.Errorf("%.60s: %v", keys, problems)
		}
	}
}

func TestListsThatCannotBeCheckedAreRefused(t *testing.T) {
	t.Parallel()
	refused(t, oneStep(`run: [a && b, "c )"]`), Options{}, "cannot be parsed")
	refused(t, oneStep(`run: [a && b, `+strings.Repeat("c", maxCheckedScript)+`]`), Options{}, "longer than 64 KiB")
}

func FuzzRunList(f *testing.F) {
	for _, c := range runLists {
		f.Add(strings.Join(c.items, "\x1e") + "\x1eend")
	}
	f.Fuzz(func(t *testing.T, text string) {
		items := strings.Split(text, "\x1e")
		list, _ := json.Marshal(items)
		checked, _ := Parse([]byte(oneStep("run: "+string(list))), Options{})
		plain, _ := Parse([]byte(oneStep("shell: python3, run: "+string(list))), Options{})
		strip := strings.NewReplacer(statusCheck, "").Replace
		if checked != nil && plain != nil && strip(checked.Steps[0].Run) != strip(plain.Steps[0].Run) {
			t.Errorf("%q became %q", items, checked.Steps[0].Run)
		}
	})
}
