package stepshell

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/scriptshell"
)

func eachShell(t *testing.T, test func(t *testing.T, shell []string)) {
	t.Run("default", func(t *testing.T) {
		t.Parallel()
		needs.Program(t, "bash")
		test(t, scriptshell.Command(nil, false))
	})
	for _, line := range []string{"dash -e", "busybox sh -eu", "bash -Eeuo pipefail", "bash --posix -e"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			shell := strings.Fields(line)
			needs.Program(t, shell[0])
			test(t, shell)
		})
	}
}

// newStep returns a step whose directory has the directory api. Only the script's own shell and sh are on its PATH.
func newStep(t *testing.T, shell []string, text string) *Step {
	dir := t.TempDir()
	err := os.Mkdir(filepath.Join(dir, "api"), 0o755)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "script")
	err = os.WriteFile(file, []byte(text), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	find := func(name string, _ Local) string {
		if name != scriptshell.Plain(shell)[0] {
			return ""
		}
		path, _ := exec.LookPath(name)
		return path
	}
	local := Local{Env: []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "OLD=old", "ENV=ci"}, Dir: dir, Find: find, Spawn: SpawnChild}
	return &Step{Local: local, Argv: append(slices.Clone(shell), file), Prelude: PreludeFor(scriptshell.Plain(shell))}
}

func typeInto(t *testing.T, s *Step, terminal *Size, line string) string {
	var out strings.Builder
	_, err := s.Run(t.Context(), Command{Terminal: terminal, In: strings.NewReader(line + "; exit\n"), Out: &out, Err: &out})
	if err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// Each script must also print the same and exit with the same code as it does without the prelude.
func TestShellHasTheScriptsState(t *testing.T) {
	t.Parallel()
	const enter = "cd api; export MODE='a\nb=c'; own=\"it's\"; unset OLD"
	const look = `echo "${PWD##*/} $own ${OLD-unset} $(/bin/sh -c 'echo $MODE ${own-private} $ENV')"`
	eachShell(t, func(t *testing.T, shell []string) {
		for name, text := range map[string]string{
			"a failed command":    "ENTER; false; cd ..",
			"exit":                "ENTER; echo ${0##*/} $#; exit 3",
			"a pass":              "ENTER",
			"a function":          "f() { ENTER; return 4; }; f",
			"its own trap":        "trap 'echo code $?; cd /; unset MODE' EXIT INT; ENTER; exit 3",
			"a trap that exits":   "f() { trap -- 'exit 9' 0; ENTER; false; }; f",
			"a sourced trap":      "echo 'trap \"echo bye\" EXIT' >env; . ./env; ENTER; false",
			"a removed trap":      "trap 'echo no' EXIT; trap - EXIT; trap 0; ENTER; false",
			"a subshell's trap":   "(trap 'echo inner' EXIT; cd /); ENTER; false",
			"a signal's trap":     "trap 'exit 5' USR1; ENTER; kill -USR1 $$",
			"exec":                "ENTER; true || exec true; X=1 exec /bin/sh -c 'echo $X; exit 6'",
			"redirections":        "exec 3>&1 9>lock >/dev/null; ENTER; echo kept >&3; false",
			"case patterns":       "case exec in\ntrap) echo t;;\nexec) echo e;;\nesac; ENTER; false",
			"options and no PATH": "ENTER; set -aCf; IFS=:; PATH=/none; false",
			"bash: an ERR trap":   "trap 'echo code $? line $LINENO; cd /' ERR; ENTER; false",
			"bash: ERR removed":   "trap 'echo no' ERR; trap - ERR; ENTER; false",
			"bash: ERR survived":  "set +e; trap 'echo once' ERR; false; ENTER; false",
			"bash: a RETURN trap": "f() { trap 'echo left' RETURN; echo in; }; f; ENTER; false",
		} {
			if strings.HasPrefix(name, "bash:") && shell[0] != "bash" {
				continue
			}
			s := newStep(t, shell, strings.Replace(text, "ENTER", enter, 1))
			plain := &Step{Local: s.Local, Argv: s.Argv}
			var got, want strings.Builder
			fmt.Fprint(&want, plain.RunStep(t.Context(), &want))
			fmt.Fprint(&got, s.RunStep(t.Context(), &got))
			if got.String() != want.String() {
				t.Errorf("%s: the script gives %q instead of %q", name, &got, &want)
			}
			for _, terminal := range []*Size{nil, {Rows: 24, Columns: 200}} {
				shown := typeInto(t, s, terminal, look)
				if !strings.Contains(shown, "api it's unset a b=c private ci") {
					t.Errorf("%s, terminal %v: the shell shows %q", name, terminal, shown)
				}
			}
		}
	})
}

func TestScriptDeletesItsDirectory(t *testing.T) {
	t.Parallel()
	s := newStep(t, []string{"/bin/sh", "-e"}, "trap 'rmdir ../api' EXIT; cd api; export MODE=strict; false")
	_ = s.RunStep(t.Context(), io.Discard)
	shown := typeInto(t, s, nil, "echo $MODE *")
	if !strings.Contains(shown, "instead of the script's") || !strings.HasSuffix(shown, "strict script\n") {
		t.Error(shown)
	}
}

// onOutput is a writer that calls itself.
type onOutput func()

func (f onOutput) Write(data []byte) (int, error) {
	f()
	return len(data), nil
}

func TestHungCommandIsSuspended(t *testing.T) {
	t.Parallel()
	eachShell(t, func(t *testing.T, shell []string) {
		s := newStep(t, shell, "cd api; mkfifo never; export MODE=strict; /bin/sh -c 'echo ready; read x <never'; echo not reached")
		ctx, interrupt := context.WithCancel(t.Context())
		_ = s.RunStep(ctx, new(onOutput(interrupt)))
		defer s.command.Wait()
		defer func() { _ = syscall.Kill(-s.Pid(), syscall.SIGKILL) }()
		shown := typeInto(t, s, nil, fmt.Sprintf("cd /proc/%d && while grep -q 'State:.[RSD]' status; do :; done; echo ${OLDPWD##*/} $MODE $(grep State status)", s.Pid()))
		if shown != "api strict State: T (stopped)\n" {
			t.Errorf("the shell shows %q", shown)
		}
	})
}

func TestPreludeIsOnlyForShellsThatReadTheScript(t *testing.T) {
	t.Parallel()
	for shell, want := range map[string]bool{
		"": true, "/usr/bin/env bash --norc -leo pipefail": true, "python3": false, "bash -ec": false, "sh -e --": false, "sh wrapper.sh": false,
	} {
		got := PreludeFor(strings.Fields(shell)) != ""
		if got != want {
			t.Errorf("%q: got %t", shell, got)
		}
	}
}
