package commanddriver

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func driverOf(t *testing.T, script string) Driver {
	t.Helper()
	d := Driver{Dir: t.TempDir(), Name: "p", Pool: "pool", Group: "g", JoinAddresses: func() []string { return []string{"a:1", "b:1"} }}
	if err := os.WriteFile(filepath.Join(d.Dir, d.Name), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return d
}

func TestErrors(t *testing.T) {
	t.Setenv("SLIPWAY_STORE_SECRET_KEY", "the coordinator's")
	for name, c := range map[string]struct{ script, want string }{
		"the environment": {
			"#!/bin/sh\necho $* $SLIPWAY_JOIN_ADDRESS $SLIPWAY_SCALER_GROUP $SLIPWAY_STORE_SECRET_KEY $SLIPWAY_JOIN_TOKEN; exit 3",
			"`p start h` failed: exit status 3: start h a:1 g ***",
		},
		"long output":          {"#!/bin/sh\necho ignored; seq 100000 >&2; printf 'no\\033quota\\377' >&2; exit 1", "100000 no quota"},
		"Windows line endings": {"#!/bin/sh\r\ntrue\r\n", "Unix line endings"},
		"no interpreter":       {"true\n", "Unix line endings"},
	} {
		t.Run(name, func(t *testing.T) {
			err := driverOf(t, c.script).Start(t.Context(), "h", "secret")
			if err == nil || !strings.HasSuffix(err.Error(), c.want) || len(err.Error()) > 2*maxQuoted {
				t.Errorf("got %v, want the ending %q", err, c.want)
			}
		})
	}
}

func TestListAcceptsTablesAndJSON(t *testing.T) {
	got, err := driverOf(t, "#!/bin/sh\necho warning >&2; printf 'a-1\\r\\n\\n a-2\\trunning\\n[\"a-3\"]'").List(t.Context())
	if err != nil || !slices.Equal(got.Machines, []string{"a-1", "a-2", "running", "a-3"}) {
		t.Errorf("got %q, %v", got.Machines, err)
	}
}

func fifo(t *testing.T, d Driver) string {
	t.Helper()
	path := filepath.Join(d.Dir, "fifo")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestABackgroundProcessOutlivesTheCall(t *testing.T) {
	d := driverOf(t, "#!/bin/sh\n(exec 3>fifo; echo output && echo alive >&3) &")
	path := fifo(t, d)
	if err := d.Start(t.Context(), "h", "secret"); err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if string(got) != "alive\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestATimeoutEndsTheProgramsChildren(t *testing.T) {
	d := driverOf(t, "#!/bin/sh\nsleep 3600 >fifo & wait")
	path := fifo(t, d)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error)
	go func() { result <- d.Stop(ctx, "h") }()
	child, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer child.Close()
	cancel()
	if err := <-result; err == nil || !strings.Contains(err.Error(), "did not finish in time") {
		t.Errorf("got %v", err)
	}
	if _, err := child.Read(make([]byte, 1)); err == nil {
		t.Error("the child still writes")
	}
}
