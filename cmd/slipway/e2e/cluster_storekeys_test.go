//go:build e2e

package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// bucketServer is an S3 server of its own process, whose keys can be changed.
type bucketServer struct {
	t       *testing.T
	dir, at string
	proc    *launch.Process
}

func (b *bucketServer) start(access, secret string) {
	b.t.Helper()
	bin, err := binary()
	if err != nil {
		b.t.Fatal(err)
	}
	cmd := exec.Command(bin, "s3dev", "--data", b.dir, "--listen", b.at)
	cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+access, "AWS_SECRET_ACCESS_KEY="+secret)
	b.proc = startProcess(b.t, cmd, b.dir+".log")
	poll(b.t, "the S3 server answers", func() bool {
		conn, err := net.Dial("tcp", b.at)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
}

func (b *bucketServer) end() { b.proc.Kill() }

// TestE2EStoreKeys: the keys of the bucket are replaced under a running step. The
// coordinators are given the new ones, and the agents get them from there: the step
// passes, and its log is whole.
func TestE2EStoreKeys(t *testing.T) {
	t.Parallel()
	b := &bucketServer{t: t, dir: t.TempDir(), at: free(t)}
	b.start("FIRSTACCESSKEY", "the-first-secret")
	t.Cleanup(func() { b.end() })
	c := councilOn(t, objectstore.Config{Endpoint: "http://" + b.at, Bucket: "slipway", AccessKey: "FIRSTACCESSKEY", SecretKey: "the-first-secret"})
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	h := f.joined("h1", s.NodeAddr)
	long := f.submit(on("h1", "echo first; until test -e "+f.path("go")+"; do sleep 0.1; done; echo last"))
	f.awaitStep(long.ID, "s", "running")

	b.end()
	b.start("SECONDACCESSKEY", "the-second-secret")
	replaced := time.Now()
	text, err := os.ReadFile(s.config)
	if err != nil {
		t.Fatal(err)
	}
	changed := strings.NewReplacer("FIRSTACCESSKEY", "SECONDACCESSKEY", "the-first-secret", "the-second-secret").Replace(string(text))
	if err := os.WriteFile(s.config, []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	s.end(syscall.SIGTERM)
	s.start()
	s.ready()
	c.eventually("the agent has the new keys", func() bool {
		kit, err := join.Load(filepath.Join(h.dir, "kit.json"))
		return err == nil && kit.Store.SecretKey == "the-second-secret"
	})
	t.Logf("the agent has the new keys %s after they were replaced", time.Since(replaced).Round(time.Millisecond))
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(long.ID).ends(t, 0, "s=passed")
	if out := f.must("logs", long.ID).stdout; !strings.Contains(out, "first") || !strings.Contains(out, "last") {
		t.Errorf("the log: %s", out)
	}
	f.run(on("h1", "echo after")).ends(t, 0, "s=passed")
}
