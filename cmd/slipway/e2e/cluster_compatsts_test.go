//go:build e2e && compat

package e2e

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

// TestE2ECompatAgentSTS: with store.agent_sts, an agent of the release deletes the cluster's
// keys and waits for credentials on its host or for an upgrade. No log is lost.
//
//test:suite compat
func TestE2ECompatAgentSTS(t *testing.T) {
	c := newCouncil(t)
	s := c.add("z1", 1)
	s.ready()
	f := c.fleet(s)
	t.Cleanup(f.sweep)
	f.bin = releaseBinary(t, "bb321c4")
	token := strings.TrimSpace(f.must("agent", "token", "create", "--quiet").stdout)
	f.must("agent", "join", s.NodeAddr, "--token", token, "--data", f.path("h1"))
	h := f.host("h1", f.path("h1"), true, noMetadata)
	f.bin = c.bin
	restart := func(bin string, env ...string) {
		h.end(syscall.SIGTERM)
		h.bin, h.env = bin, append(env, noMetadata)
		h.start(true)
	}
	logged := func(text string) bool {
		log, _ := os.ReadFile(h.log)
		return strings.Contains(string(log), text)
	}
	warned := func() bool {
		return strings.Contains(f.must("cluster", "status").stdout, "own S3 credentials: h1; upgrade")
	}

	s.reconfigure("path_style: true", "path_style: true, agent_sts: true")
	c.eventually("the agent deletes the keys", func() bool { return !h.holds(c.store.SecretKey) && logged("begins anew") })
	c.eventually("cluster status names the agent", warned)
	r := f.submit(on("h1", "echo waited"))
	c.eventually("the agent says why uploads wait", func() bool { return logged("this host has no keys for the store") })

	restart(h.bin, "AWS_ACCESS_KEY_ID="+c.store.AccessKey, "AWS_SECRET_ACCESS_KEY="+c.store.SecretKey)
	f.wait(r.ID).ends(t, 0, "s=passed")
	if log := f.rawLog(r.ID + "/s"); log != "waited\n" {
		t.Errorf("the log is %q", log)
	}

	restart(c.bin)
	c.eventually("the upgraded agent has temporary credentials", func() bool { return h.temporary().SessionToken != "" && !warned() })
	f.passes(on("h1", "echo upgraded"))
}
