package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// hostMocks replaces the programs that the scripts call. curl serves files named after the
// last element of the URL, and aws prints its arguments to standard error.
const hostMocks = `
curl() { local url=${*: -1}; cat "$FILES/${url##*/}" 2>/dev/null; }
docker() { cat "$FILES/docker-$1" 2>/dev/null || true; }
systemctl() { cat "$FILES/agent"; }
aws() { echo "$*" >&2; echo group-1; }
source "$0"
`

// awsCalls runs a script of the Terraform module and returns its calls of the AWS CLI.
func awsCalls(t *testing.T, script string, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", hostMocks, "terraform/aws/"+script, "fleet-1")
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "FILES=" + dir}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func TestRetireReleasesDrainedInstances(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		agent, state string
		rebalance    bool
		hosted       string // the docker command that lists something
		want         string
	}{
		"draining":            {"active", "Terminated", true, "", ""},
		"restarting":          {"activating", "Terminated", true, "", ""},
		"stopped by operator": {"inactive", "InService", false, "", ""},
		"scaled in":           {"inactive", "Terminated", true, "volume", "complete-lifecycle-action --auto-scaling-group-name group-1 --lifecycle-hook-name drain --instance-id i-1"},
		"rebalanced":          {"inactive", "InService", true, "", "terminate-instance-in-auto-scaling-group --instance-id i-1 --no-should-decrement"},
		"service remains":     {"inactive", "InService", true, "ps", ""},
		"volume remains":      {"inactive", "InService", true, "volume", ""},
	} {
		files := map[string]string{"token": "t", "instance-id": "i-1", "agent": c.agent, "target-lifecycle-state": c.state}
		files["docker-"+c.hosted] = "slipway-hosted-1"
		if c.rebalance {
			files["rebalance"] = "{}"
		}
		if got := awsCalls(t, "retire.sh", files); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: called %q, want %q", name, got, c.want)
		}
	}
}

func TestPublishLoad(t *testing.T) {
	t.Parallel()
	const queued = `slipway_queue_depth{queue="default",state="queued",tenant="a"} 4
slipway_queue_depth{queue="default",state="queued",tenant="b"} 2
slipway_queue_depth{queue="default",state="running",tenant="a"} 6
slipway_queue_depth{queue="gpu",state="queued",tenant="a"} 50
`
	const slots = `slipway_agent_slots{of="total",pool="default"} 8
slipway_agent_slots{of="used",pool="default"} 6
slipway_agent_slots{of="total",pool="other"} 100
`
	const usable = `slipway_agent_slots{of="usable",pool="default"} 6
`
	for metrics, want := range map[string]string{
		"slipway_raft_leader 1\n" + queued + usable + slots: "--value 200.0\n",
		"slipway_raft_leader 1\n" + queued + slots:          "Fleet=fleet-1 --value 150.0\n",
		"slipway_raft_leader 1\n" + queued:                  "--value 600.0\n",
		"slipway_raft_leader 1\n":                           "--value 0.0\n",
		"slipway_raft_leader 0\n" + queued + slots:          "",
	} {
		if got := awsCalls(t, "publish-load.sh", map[string]string{"metrics": metrics}); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("called %q, want %q, for\n%s", got, want, metrics)
		}
	}
}
