//go:build e2e

package zones

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/ci"
)

// pass lets time go by: what a scene is about is how long something is away.
func pass(d time.Duration) { <-time.After(d) }

// TestE2EZonesMinority cuts a follower off from the other members: it takes no writes
// and says that what it shows may be old; after the heal the same one leads.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesMinority(t *testing.T) {
	w := visit(t)
	long := w.long(t)
	c, leave := w.gather(t)
	quiet := false
	for round := 0; !quiet && round < 5; round++ { // see TestE2EZonesLeaderFrozen
		leader, _ := w.leads(t)
		alone := w.others(leader)[round%2]
		for _, o := range w.others(alone) {
			w.net.cut(t, alone.host, both, o.host)
		}
		until(t, "the member that is alone says so", func() bool { return w.stale(t, alone) })
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		_, err := alone.api.Submit(ctx, &client.SubmitRequest{WorkflowYaml: held, IdempotencyKey: "of a minority"})
		cancel()
		if ci.KindOf(err) != ci.Unavailable {
			t.Errorf("a member that is alone answers to a submit: %v", err)
		}
		pass(time.Duration(times(3, 60)) * time.Second)
		led, term := w.leads(t, w.others(alone)...)
		w.net.heal(t)
		w.voting(t)
		now, after := w.leads(t)
		quiet = now == led && after == term
		t.Logf("%s led in term %d; with %s back, %s leads in term %d", led.host.name, term, alone.host.name, now.host.name, after)
	}
	if !quiet {
		t.Error("each time that a minority came back there was an election")
	}
	leave()
	c.judge(t)
	long.passes(t)
}

// stale asks a member for its version over a connection of its own, and whether the
// answer says that it may be old.
func (w *world) stale(t testing.TB, c *coordinator) bool {
	t.Helper()
	pem, err := os.ReadFile(w.caFile())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	h := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.URL+"/slipway.v1.AdminService/GetInfo", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+w.token)
	res, err := h.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK && res.Header.Get("Slipway-Stale") == "true"
}

// TestE2EZonesAllCoordinatorsKilled kills all members, and an agent's process, while
// steps run, and starts them again after a while: no step was killed or run again.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesAllCoordinatorsKilled(t *testing.T) {
	w := visit(t)
	c, leave := w.gather(t)
	long := w.long(t)
	for _, m := range w.coordinators {
		m.Kill()
	}
	w.agents[0].Kill()
	pass(time.Duration(times(5, 180)) * time.Second) // beyond what a step with on_disconnect: stop has
	w.agents[0].start(t)
	begun := time.Now()
	for _, m := range w.coordinators {
		m.start(t)
	}
	for _, m := range w.coordinators {
		m.ready(t, m)
	}
	ready := time.Since(begun)
	w.agents[0].ready(t, &struct{}{})
	t.Logf("all coordinators were killed; they were ready %s after their start, and took a write after %s", ready.Round(time.Millisecond), c.backSince(t, begun).Round(time.Millisecond))
	leave()
	c.judge(t)
	long.passes(t)
}

// TestE2EZonesStoreAway kills the S3 server while steps run and end: their outcome is
// there at once, and their logs when it is back.
//
//test:suite e2e chaos
//test:once
func TestE2EZonesStoreAway(t *testing.T) {
	w := visit(t)
	long := w.long(t)
	w.store.Kill()
	back := func() {
		w.store.start(t)
		w.store.ready(t, &struct{}{})
	}
	id := w.submit(t, "timeout: 5m\ndefaults: { executor: process }\nsteps:\n- { id: one, run: echo one }\n- { id: two, run: echo two }\n")
	two := w.step(t, id, "two", "passed without S3", func(s *client.Step) bool { return s.GetState() == "passed" })
	if !two.GetUploading() {
		t.Error("a step whose log is not in the bucket does not say so")
	}
	pass(time.Duration(times(3, 60)) * time.Second)
	back()
	begun := time.Now()
	onePass(t, w.final(t, id))
	t.Logf("a run was final %s after S3 was back", time.Since(begun).Round(time.Millisecond))
	if log := w.must(t, "--quiet", "logs", id+"/two", "--raw"); log != "two\n" {
		t.Errorf("the log of a step that ran without S3 is %q", log)
	}
	long.passes(t)
}
