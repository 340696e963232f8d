package coordinator

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

// blocks returns the fenced sh blocks of a text, each with the line it begins on.
func blocks(text string) (out []string) {
	var block []string
	inside := false
	for i, line := range strings.Split(text, "\n") {
		switch {
		case !inside && line == "```sh":
			inside, block = true, []string{fmt.Sprintf("echo '# docs/reference/api.md:%d'", i+2)}
		case inside && line == "```":
			inside = false
			out = append(out, strings.Join(block, "\n"))
		case inside:
			block = append(block, line)
		}
	}
	return out
}

// The examples in docs/reference/api.md run unmodified and in order.
func TestAPIDocument(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "curl")
	needs.Program(t, "jq")
	text, err := os.ReadFile("../docs/reference/api.md")
	if err != nil {
		t.Fatal(err)
	}
	all := blocks(string(text))
	if len(all) < 12 {
		t.Fatalf("only %d examples found", len(all))
	}
	further, err := os.ReadFile("testdata/api-calls.sh")
	if err != nil {
		t.Fatal(err)
	}
	all = append(all, string(further))
	f := newFleet(t, s3devtest.Start(t))
	// No pipefail, as in an interactive shell, because some examples show errors.
	cmd := exec.CommandContext(t.Context(), "sh", "-eu", "-c", strings.Join(all, "\n"))
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "URL=http://"+f.currentInfo().Listen, "TOKEN="+f.token(), "no_proxy=*", "NO_PROXY=*")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the examples do not do what the document says: %v\n%s", err, out)
	}
	t.Logf("%s", out)
}
