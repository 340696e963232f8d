package stepinit

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestAfter(t *testing.T) {
	program := filepath.Join(t.TempDir(), Name) // MaybeMain makes the test binary an init
	self, err := os.Executable()
	if err == nil {
		err = os.Symlink(self, program)
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		script, after string
		signal        unix.Signal
		code          int
		saw           string
		passed        bool
	}{
		"success":        {script: "true", saw: "0", passed: true},
		"trap and exec":  {script: "trap 'echo trapped' EXIT; exec sh -c 'exit 3'", code: 3, saw: "3"},
		"killed group":   {script: "kill -9 0", code: 137, saw: "137"},
		"deleted dir":    {script: `rmdir "$PWD"`, after: "touch file", saw: "0", passed: true},
		"after fails":    {script: "true", after: "exit 4", code: 4, saw: "0"},
		"both fail":      {script: "exit 3", after: "exit 4", code: 3, saw: "3"},
		"ignored stop":   {script: "trap '' TERM; echo up; sleep 600", signal: unix.SIGTERM, code: 137, saw: "137", passed: true},
		"another signal": {script: "trap '' USR1; echo up; sleep 600", signal: unix.SIGUSR1, code: 137, saw: "137", passed: true},
		"stop in after":  {script: "sleep 600 &", after: "kill $PPID; sleep 0.2", saw: "0", passed: true},
	} {
		t.Run(name, func(t *testing.T) {
			after := After{
				Argv: []string{"sh", "-c", "echo saw $SLIPWAY_EXIT_CODE$SLIPWAY_AFTER\n" + c.after}, Signal: int(c.signal),
				Grace: 10 * time.Millisecond, Record: filepath.Join(t.TempDir(), "record"),
			}
			config, _ := json.Marshal(after)
			t.Setenv(AfterEnv, string(config))
			got := underPid1(t, program, false, c.signal, "sh", "-c", c.script)
			record, _ := os.ReadFile(after.Record)
			if got.code != c.code || !strings.HasSuffix(got.out, "saw "+c.saw+"\n") || (string(record) == AfterPassed) != c.passed {
				t.Errorf("ended as %+v with the record %q", got, record)
			}
		})
	}
}
