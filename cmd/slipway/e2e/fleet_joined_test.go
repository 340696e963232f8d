//go:build e2e

package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// identity calls a method of IdentityService.
func (f *fleet) identity(method, body string, into any) {
	f.t.Helper()
	req, err := http.NewRequestWithContext(f.t.Context(), http.MethodPost, f.URL+"/slipway.v1.IdentityService/"+method, strings.NewReader(body))
	if err != nil {
		f.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+f.token)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		f.t.Fatal(err)
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		f.t.Fatalf("%s: %s %s, %v", method, res.Status, raw, err)
	}
	if err := json.Unmarshal(raw, into); err != nil {
		f.t.Fatal(err)
	}
}

// TestE2EAgentJoinAndRemove: two hosts join by a token, each in a folder of its own,
// and run steps. One is removed: its process says by whom, stops what ran there and
// ends, and its folder lets it in no more until it joins anew.
func TestE2EAgentJoinAndRemove(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	var made struct {
		Secret    string
		Addresses []string
	}
	f.identity("CreateJoinToken", `{"uses": 2}`, &made)
	if len(made.Addresses) == 0 || made.Addresses[0] != f.Node {
		t.Errorf("to join at %v instead of %s", made.Addresses, f.Node)
	}
	dirs := []string{f.path("h1"), f.path("h2")}
	for _, dir := range dirs {
		f.must("agent", "join", f.Node, "--token", made.Secret, "--data", dir)
	}
	if res := f.do("agent", "join", f.Node, "--token", made.Secret, "--data", f.path("h3")); res.code != 6 {
		t.Errorf("a third host with a token for two: %s", res)
	}
	h1, h2 := f.host("h1", dirs[0], true), f.host("h2", dirs[1], true)
	f.run(on("h1", "echo one")).ends(t, 0, "s=passed")
	mark := f.path("alive")
	long := f.submit(on("h2", "while true; do touch "+mark+"; sleep 0.1; done"))
	f.awaitStep(long.ID, "s", "running")

	var removed struct{ Agent struct{ Name string } }
	f.identity("RemoveAgent", `{"agent": "h2", "reason": "stolen"}`, &removed)
	if code := h2.over(); code != 6 {
		t.Errorf("a removed agent ends with %d", code)
	}
	h2.says("was removed from the cluster, by", "slipway agent join --force")
	if err := os.Remove(mark); err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	f.run(on("h1", "sleep 1")).ends(t, 0, "s=passed") // time in which it would be touched
	if _, err := os.Stat(mark); !os.IsNotExist(err) {
		t.Errorf("its step runs on: %v", err)
	}
	f.must("runs", "cancel", long.ID)

	h2.start(false)
	if code := h2.over(); code != 6 {
		t.Errorf("a removed agent that is started again ends with %d", code)
	}
	h2.says("the coordinators refuse this agent's certificate")
	f.identity("CreateJoinToken", `{}`, &made)
	f.must("agent", "join", f.Node, "--token", made.Secret, "--data", dirs[1], "--force")
	if old, err := filepath.Glob(filepath.Join(dirs[1], "journal.*")); err != nil || len(old) != 1 {
		t.Errorf("the old journal: %v, %v", old, err)
	}
	h2.start(true)
	f.run(on("h2", "echo again")).ends(t, 0, "s=passed")
	for _, h := range []*host{h1, h2} {
		if code := h.end(15); code != 0 {
			t.Errorf("%s ends with %d", h.name, code)
		}
	}
}
