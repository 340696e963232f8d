//go:build e2e

package installs

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// printedLine returns the last line of a command's output that has a join token for the role.
func printedLine(t *testing.T, output, role string) (found string) {
	t.Helper()
	for line := range strings.Lines(output) {
		if strings.Contains(line, "SWJ1."+role+".") {
			found = strings.TrimSpace(line)
		}
	}
	if found == "" {
		t.Fatalf("no line for the role %s:\n%s", role, output)
	}
	return found
}

// refuses runs a script that must fail and print all of the texts.
func (h *host) refuses(script string, texts ...string) {
	h.t.Helper()
	out, err := h.try(script)
	for _, text := range texts {
		if err == nil || !strings.Contains(out, text) {
			h.t.Errorf("%s\nwant a failure with %q, got %v:\n%s", script, text, err, out)
		}
	}
}

// repeats runs an installation again, which must leave the output of the script state as it was.
func (h *host) repeats(script, state string) string {
	h.t.Helper()
	before := h.must(state)
	out := h.must(script)
	if after := h.must(state); after != before {
		h.t.Errorf("%s\nchanged\n%s\ninto\n%s", script, before, after)
	}
	return out
}

// TestE2EInstallFleet builds a fleet in three zones from a bare binary and the lines that it prints.
// The two coordinators that joined then serve a secret and a log without the first.
//
//test:long
func TestE2EInstallFleet(t *testing.T) {
	l := newLab(t, "ci-1", "ci-2", "ci-3", "build-1")
	first, second, third, builder := l.hosts["ci-1"], l.hosts["ci-2"], l.hosts["ci-3"], l.hosts["build-1"]
	first.copy(filepath.Join(root(t), "bin", "slipway"), "/root/slipway")
	l.until("ci-1", "curl -s $S3_ENDPOINT", "<Error>")
	const install = `umask 077; AWS_ACCESS_KEY_ID=$ACCESS_KEY AWS_SECRET_ACCESS_KEY=$SECRET_KEY ./slipway coordinator install --bucket $S3_ENDPOINT/$BUCKET/ci --set retention.runs=48h --zone `
	printed := first.must(install + "a")
	coordinatorLine, agentLine := printedLine(t, printed, "coordinator"), printedLine(t, printed, "agent")
	first.must("echo open-sesame | slipway secret set KEY")

	const state = `systemctl show -p InvocationID slipway-coordinator slipway-agent
		find /etc/slipway /etc/systemd/system/slipway* /usr/local/bin/slipway .config/slipway -type f -printf '%p %i %T@\n' 2>&1 || true`
	again := first.repeats(install+"a", state+"; slipway cluster token ls -o name")
	if !strings.Contains(again, "nothing was changed") || printedLine(t, again, "coordinator") != coordinatorLine {
		t.Errorf("the repeated command printed:\n%s", again)
	}
	first.refuses(install+"b", `zone: is "a", requested "b"`)
	second.must(coordinatorLine + " --zone b")
	second.repeats(coordinatorLine+" --zone b", state)
	second.must(`grep -q 'runs: 48h' /etc/slipway/coordinator.yaml; test -z "$(find /etc/slipway -type f -perm /044)"`)

	// The third host must reach the second too, although its line names only the first.
	for _, c := range []struct {
		firewall   *host
		rule, want string
	}{
		{first, "-p tcp --dport 7071", "cannot reach the coordinator at TCP 10.77.0.1:7071"},
		{second, "-p udp --dport 7072", "this host cannot reach UDP 10.77.0.2:7072"},
		{third, "-p tcp --dport 7071", "cannot reach this host at TCP 10.77.0.3:7071"},
		{third, "-p udp --dport 7072 -s 10.77.0.2", "10.77.0.2:7071 cannot reach this host at UDP 10.77.0.3:7072"},
	} {
		rule := " INPUT " + c.rule + " -j REJECT"
		if c.firewall != third {
			rule += " -s 10.77.0.3"
		}
		c.firewall.must("iptables -A" + rule)
		third.refuses(coordinatorLine+" --zone c", c.want)
		c.firewall.must("iptables -D" + rule)
	}
	third.must(`test -z "$(find /etc/slipway /var/lib/slipway /usr/local/bin/slipway* 2>/dev/null)"`)
	first.must("slipway cluster token ls | grep ' 3/4 '")
	if out := third.must(coordinatorLine + " --zone c"); !strings.Contains(out, "3 (3 voting, 1 may fail)") {
		t.Errorf("the third coordinator printed:\n%s", out)
	}

	builder.must("install -d /var/lib/slipway/agent; echo '{ executors: [process], zone: a }' >/var/lib/slipway/agent/agent.yaml") // no engine here
	builder.must(agentLine + " --zone a")
	builder.repeats(agentLine+" --zone a", state)
	third.must("grep -q https://10.77.0.2:7070 .config/slipway/config.yaml")
	l.until("ci-2", "slipway agent ls", "build-1", "ready")
	first.must("slipway cluster status; systemctl stop slipway-coordinator; slipway agent ls")
	first.die()
	l.until("ci-2", "slipway cluster status", "3 vote; 2 answer")
	second.must(`echo 'steps: [{ id: s, executor: process, timeout: 1m, secrets: [KEY], run: "test $KEY = open-sesame && echo it opens" }]' | slipway run -f - --follow`)
	l.until("ci-3", "slipway logs latest/s", "it opens")
}

// TestE2EInstallIntoDirectories runs two coordinators on one host without services, and tries wrong buckets and ports.
func TestE2EInstallIntoDirectories(t *testing.T) {
	h := newHost(t)
	h.copy(filepath.Join(root(t), "bin", "slipway"), "/usr/local/bin/slipway")
	h.env = []string{"AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret", "AWS_ENDPOINT_URL=http://127.0.0.1:9000", "AWS_EC2_METADATA_DISABLED=true"}
	h.must(`systemd-run -E AWS_ACCESS_KEY_ID -E AWS_SECRET_ACCESS_KEY slipway s3dev --data /opt/s3 --listen 127.0.0.1:9000
		curl -so /dev/null --retry 60 --retry-delay 1 --retry-connrefused $AWS_ENDPOINT_URL`)
	const install = "slipway coordinator install --dir 'c 1' --address 127.0.0.1 --bucket "
	for command, want := range map[string]string{
		install + "s3://missing":                                     "create the bucket",
		install + "s3://slipway --region eu-west-1":                  "region",
		install + "http://127.0.0.1:9/slipway":                       "up and reachable",
		install + "s3://slipway --port 8999":                         "TCP 127.0.0.1:9000 (node_listen): the port is in use",
		"AWS_SECRET_ACCESS_KEY=wrong " + install + "s3://slipway":    "check the access key",
		"AWS_SESSION_TOKEN=brief " + install + "s3://slipway":        "temporary",
		"unset AWS_ACCESS_KEY_ID; " + install + "s3://slipway/fleet": "there are no credentials",
	} {
		h.refuses(command, want, "nothing was installed")
	}
	h.must("test ! -e 'c 1'; test ! -e .config/slipway")

	type result struct {
		Cluster      string
		Changed      bool
		StartCommand string `json:"start_command"`
		Coordinator  struct{ Command string }
	}
	run := func(command string) (res result) {
		t.Helper()
		out := h.must(command + " --quiet -o json")
		err := json.Unmarshal([]byte(out), &res)
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return res
	}
	start := func(res result) { h.must(fmt.Sprintf("systemd-run sh -c %q", res.StartCommand)) }
	// After sudo -E, HOME is that of a user whose files must not become root's.
	h.must("install -d -o nobody /srv/user")
	first := run("HOME=/srv/user " + install + "s3://slipway")
	h.must("test ! -e /srv/user/.config")
	if again := run(install + "s3://slipway"); again.Changed || again.Coordinator != first.Coordinator {
		t.Errorf("repeated: %+v, after %+v", again, first)
	}
	// An installation that was interrupted before it wrote these files continues with the same cluster.
	h.must("rm 'c 1'/{coordinator.yaml,slipway,data/join-tokens.json} .config/slipway/config.yaml")
	resumed := run(install + "s3://slipway")
	if resumed.Cluster != first.Cluster || !resumed.Changed {
		t.Errorf("resumed: %+v, after %+v", resumed, first)
	}
	h.refuses("slipway coordinator install --dir other --address 127.0.0.2 --bucket s3://slipway", "belongs to cluster "+first.Cluster)
	h.refuses("AWS_SECRET_ACCESS_KEY=new "+install+"s3://slipway", "store.secret_key: has another value")
	h.refuses(install+"s3://slipway/other", `store.prefix: is "", requested "other"`)
	// Without its data, the host neither starts nor is installed as another cluster, even in an empty bucket.
	h.must("mv 'c 1/data' unmounted")
	h.refuses(resumed.StartCommand, "belongs to cluster "+first.Cluster, "mount its data volume")
	h.refuses(install+"s3://slipway/empty", "belongs to cluster "+first.Cluster, "nothing was installed")
	h.must("slipway cluster init --secret 'c 1/data/cluster.secret'")
	h.refuses(resumed.StartCommand, "belongs to cluster "+first.Cluster, "is of cluster")
	h.must("rm -r 'c 1/data'; mv unmounted 'c 1/data'")

	join := "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_ENDPOINT_URL; " + resumed.Coordinator.Command + " --dir c2"
	h.refuses(join+" --port 7170", "check that it runs")
	start(resumed)
	h.until("the first coordinator serves", func() bool {
		_, err := h.try("slipway cluster status")
		return err == nil
	})
	h.refuses(join, "the port is in use")
	start(run(join + " --port 7170"))
	h.must("grep -qx 'cluster_id: " + first.Cluster + "' c2/coordinator.yaml")
	h.until("the second coordinator is a member", func() bool {
		out, _ := h.try("slipway cluster status")
		return strings.Contains(out, "2 answer")
	})
	h.must("slipway cluster token ls -o name | xargs -n 1 slipway cluster token revoke")
	h.refuses(resumed.Coordinator.Command+" --dir c3 --port 7270", "revoked")
	if revoked := run(install + "s3://slipway"); revoked.Changed || revoked.Coordinator.Command != "" {
		t.Errorf("repeated after the token was revoked: %+v", revoked)
	}
}
