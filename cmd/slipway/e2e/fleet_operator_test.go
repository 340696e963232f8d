//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
)

func (r result) mentions(t *testing.T, words ...string) {
	t.Helper()
	for _, word := range words {
		if !strings.Contains(r.stdout+r.stderr, word) {
			t.Errorf("the output lacks %q:\n%s", word, r)
		}
	}
}

// An operator inspects two hosts, removes a cache while one of them is offline and the other uses it, drains
// by tag, and finds the runs of a removed host.
func TestE2EOperatorQuestions(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	hosts := map[string]*host{}
	for _, name := range []string{"one", "two"} {
		f.kit(f.path(name))
		hosts[name] = f.host(name, f.path(name), true)
	}
	cached := func(host, run string) string {
		return fmt.Sprintf(`{ name: cached, defaults: { executor: process, timeout: 5m }, steps: [{ id: s, tags: { host: %s }, run: %q,
			resources: { cpu: 0.5, memory: 64Mi }, cache: { path: deps, key: deps-1, restore: [deps-], remote: true } }] }`, host, run)
	}
	first := f.passes(cached("one", "touch deps/bad"))
	f.passes(cached("two", "test -e deps/bad"))
	f.must("cache", "ls").mentions(t, "deps-1", "workflow/cached", "one", "two", "(bucket)")

	hosts["two"].end(syscall.SIGKILL)
	started := f.path("started")
	release := f.path("release")
	holder := f.submit(cached("one", fmt.Sprintf("touch %s; until [ -e %s ]; do sleep 0.1; done; test -e deps/bad && touch deps/worse", started, release)))
	f.eventually("the step holds the cache", func() bool {
		_, err := os.Stat(started)
		return err == nil
	})
	f.must("agent", "show", "one").mentions(t, "0 of 1 recent attempt", "IN USE", "cached#1/s#1", "step cached#3/s", "finishes")
	var shown struct {
		Name string
		Host struct {
			Usage struct{ CPUs, Memory, Disk float64 }
		}
	}
	f.eventually("the host is measured", func() bool {
		f.must("agent", "show", "one", "-o", "json").decode(t, &shown)
		return shown.Name == "one" && min(shown.Host.Usage.CPUs, shown.Host.Usage.Memory, shown.Host.Usage.Disk) > 0
	})
	f.must("agent", "show", "two").mentions(t, "the real use is unknown")

	f.must("cache", "rm", "deps-1").mentions(t, "removed 2 copies", "two: ", "applies the removal before it next uses a cache")
	const empty = `test -z "$(ls deps/)"`
	f.passes(cached("one", empty))
	if err := os.WriteFile(release, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.must("runs", "watch", holder.ID)
	hosts["two"].start(true)
	f.passes(cached("two", empty))
	f.passes(cached("one", empty))
	f.must("audit", "ls", "--action", "cache.remove").mentions(t, "deps-1")

	f.must("agent", "drain", "--tag", "host=one", "--dry-run").mentions(t, "would drain agent one")
	f.passes(cached("one", "true"))
	f.must("agent", "drain", "--pool", "default", "--tag", "host=one", "--wait").mentions(t, "agent one gets no new steps")
	waiting := f.submit(cached("one", "true"))
	f.eventually("the queue has the reason", func() bool { return strings.Contains(f.must("queue").stdout, "all_matching_agents_draining") })
	f.must("queue").mentions(t, "host=one", "process", "0.5", "64.0 MiB")
	if r := f.do("agent", "resume", "--zone", "nowhere"); r.code == 0 {
		t.Errorf("an empty group is no error:\n%s", r)
	}
	f.must("agent", "resume", "--tag", "host=one").mentions(t, "agent one takes steps")
	f.must("runs", "watch", waiting.ID)

	f.kit(f.path("sick"))
	f.host("sick", f.path("sick"), true, "SLIPWAY_HEALTH_COMMAND=echo no GPU; exit 1")
	f.eventually("the host is unhealthy", func() bool { return strings.Contains(f.must("agent", "ls").stdout, "sick is unhealthy: ") })
	f.must("agent", "show", "sick").mentions(t, "state     unhealthy", "no GPU")
	f.must("agent", "resume", "sick").mentions(t, "still unhealthy")

	f.must("agent", "remove", "one")
	runs := strings.Fields(f.must("runs", "ls", "--agent", "one", "-o", "name").stdout)
	if len(runs) != 6 || runs[len(runs)-1] != first.ID {
		t.Errorf("the runs of the removed host are %q", runs)
	}
}
