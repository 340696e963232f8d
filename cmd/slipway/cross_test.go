package main

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
)

// One import of a server package by a client command breaks `make cross`, or makes it
// compile the server twice more. Listing the imports finds that without compiling.
func TestClientBuildsLeaveOutTheServer(t *testing.T) {
	t.Parallel()
	for _, goos := range []string{"darwin", "windows"} {
		list := exec.CommandContext(t.Context(), "go", "list", "-deps", ".")
		list.Env = append(os.Environ(), "GOOS="+goos)
		out, err := list.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", goos, err, out)
		}
		for path := range strings.FieldsSeq(string(out)) {
			for _, server := range []string{"agent", "coordinator", "shared/cluster/objectstore", "cmd/slipway/cluster/daemon"} {
				if strings.HasPrefix(path, "github.com/slipway-ci/slipway/"+server) {
					t.Errorf("the %s build imports %s", goos, path)
				}
			}
		}
	}
}

func TestPlaceholderSaysThatItNeedsLinux(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	env := cli.New(nil, &out, &out)
	root := cli.Root(env)
	root.AddCommand(cli.NeedsLinux("dev", "Run a fleet"))
	root.SetArgs([]string{"dev", "--listen", "127.0.0.1:0"})
	if code := env.ExitCode(t.Context(), root.ExecuteContext(t.Context())); code != cli.ExitUsage || !strings.Contains(out.String(), "slipway dev needs Linux") {
		t.Errorf("exit code %d: %s", code, &out)
	}
}
