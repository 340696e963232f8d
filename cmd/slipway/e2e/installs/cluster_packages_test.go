//go:build e2e

package installs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// shown returns the commands of a document, one text for each block.
func shown(t *testing.T, doc string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), "docs", doc))
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(text, -1) {
		blocks = append(blocks, string(m[1]))
	}
	return blocks
}

// packages builds an older and a newer package, deb or rpm, and returns their files.
func packages(t *testing.T, kind string) (old, newer string) {
	t.Helper()
	dir := t.TempDir()
	for _, version := range []string{"v0.1.0", "v0.2.0"} {
		// Without -trimpath what is compiled already can be used.
		sh(t, "make packages TRIMPATH= VERSION="+version+" KINDS="+kind+" TO="+dir)
	}
	files, err := filepath.Glob(dir + "/slipway*." + kind)
	if err != nil || len(files) != 2 {
		t.Fatalf("make packages left %v, %v", files, err)
	}
	return files[0], files[1]
}

// TestE2EPackages follows docs/operate/install.md on a host with nothing but Debian: a
// coordinator, an agent, a step that runs on through an upgrade, and the end.
//
//test:long
func TestE2EPackages(t *testing.T) {
	h := newHost(t)
	installs(t, h, "deb", func(script string) string { return script })
	h.must("apt-get remove -y slipway; ! systemctl is-active slipway-agent slipway-coordinator; test -d /var/lib/slipway/coordinator")
	h.must("apt-get purge -y slipway; ! test -e /etc/slipway; test -s /var/lib/slipway/coordinator/cluster.secret")
}

// installs follows docs/operate/install.md with packages of a kind; by says what a script of it
// is with those.
func installs(t *testing.T, h *host, kind string, by func(script string) string) {
	t.Helper()
	old, newer := packages(t, kind)
	h.copy(old, "/root/slipway_0.1.0."+kind)
	h.copy(newer, "/root/newer/slipway_0.2.0."+kind)
	h.copy(filepath.Join(root(t), "bin", "slipway"), "/opt/s3/slipway")
	h.env = []string{"S3_ENDPOINT=http://127.0.0.1:9000", "REGION=us-east-1", "BUCKET=slipway", "ACCESS_KEY=key", "SECRET_KEY=secret"}
	h.must("ip link add eth0 type veth peer name eth1; ip addr add 10.77.0.1/24 dev eth0; ip link set eth0 up")
	h.must(`systemd-run --unit s3 -E AWS_ACCESS_KEY_ID=key -E AWS_SECRET_ACCESS_KEY=secret /opt/s3/slipway s3dev --data /opt/s3/data --listen 127.0.0.1:9000`)

	blocks := shown(t, "operate/install.md")
	if len(blocks) != 5 {
		t.Fatalf("docs/operate/install.md has %d blocks, want those of the package, a coordinator, its status, an agent, an upgrade", len(blocks))
	}
	begin := time.Now()
	h.must(by(blocks[0]))
	h.must(blocks[1] + "test ! -e /usr/local/bin/slipway; test ! -e /etc/systemd/system/slipway-coordinator.service")
	if out := h.must("systemd-analyze verify slipway-coordinator.service slipway-agent.service"); out != "" {
		t.Errorf("systemd says of the units: %s", out)
	}
	if out := h.must(blocks[2]); !strings.Contains(out, "may fail  0") {
		t.Errorf("the cluster: %s", out)
	}
	h.must("install -d /var/lib/slipway/agent; echo 'executors: [process]' >/var/lib/slipway/agent/agent.yaml") // no engine here
	h.must(blocks[3])
	t.Logf("a coordinator and an agent run after %s", time.Since(begin).Round(time.Second))

	h.must(`printf 'steps:\n- { id: long, executor: process, timeout: 2m, run: "touch /root/up; until [ -e /root/proceed ]; do sleep 0.1; done; slipway version" }\n' > /root/w.yaml`)
	said := strings.Fields(h.must("slipway run -f /root/w.yaml -o name"))
	run := said[len(said)-1]
	h.until("the step runs", func() bool { _, err := h.try("test -e /root/up"); return err == nil })
	begin = time.Now()
	h.must(by(blocks[4]))
	h.must("touch /root/proceed")
	// One attempt, which saw the old program go and the new one come.
	out := h.must("slipway runs watch " + run + "; slipway runs show " + run + "; slipway logs " + run + "/long")
	for _, want := range []string{"passed", "slipway v0.2.0"} {
		if !strings.Contains(out, want) {
			t.Errorf("lacks %q: %s", want, out)
		}
	}
	if !regexp.MustCompile(`long +passed +1 `).MatchString(out) {
		t.Errorf("the step took more than one attempt: %s", out)
	}
	t.Logf("upgraded under a running step, which has passed, in %s", time.Since(begin).Round(time.Second))
}
