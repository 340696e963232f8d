package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

// The first host keeps the table it had before the rollouts. The others get each change at different times.
func TestRolloutsFailNoRequest(t *testing.T) {
	testkit.Integration(t)
	c := newCluster(t, 4)
	r := c.service("api", service.ProtocolHTTP, 8080)
	fresh := c.nodes[1:]
	old := fresh[0].run(r, "api-0", nil)
	c.apply()
	progress, stop := load(t, "http://api.test/", c.nodes[0].public(), fresh[0].public(), fresh[1].public())
	for i := 1; i <= 10; i++ {
		from, to := fresh[(i-1)%len(fresh)], fresh[i%len(fresh)]
		next := to.run(r, service.InstanceID(fmt.Sprint("api-", i)), nil)
		c.apply(to)
		progress()
		id := r.Backends[0].Instance
		r.Backends, from.instances[0].Draining = r.Backends[1:], true
		c.apply(from)
		if err := from.routes.Load().instances[id].drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		_ = old.Config.Close()
		progress()
		from.instances, old = nil, next
		c.apply(fresh...)
	}
	stop()
}

func TestUndeliveredRequestsGoElsewhere(t *testing.T) {
	c := newCluster(t, 4)
	r := c.service("api", service.ProtocolHTTP, 8080)
	c.nodes[0].run(r, "closed-here", nil).Close()
	c.nodes[1].run(r, "closed-there", nil).Close()
	c.nodes[2].run(r, "on-a-dead-host", nil)
	c.nodes[3].run(r, "alive", nil)
	c.apply()
	_ = c.nodes[2].close()
	client := c.nodes[0].public()
	for range r.Backends {
		for _, size := range []int{0, 10, 1 << 20} {
			want := fmt.Sprint("200 alive ", size)
			wantPrefix(t, send(client, http.MethodPost, "http://api.test/", strings.NewReader(strings.Repeat("x", size)), "Expect", "100-continue"), want)
			chunked := io.MultiReader(strings.NewReader(strings.Repeat("x", size)))
			wantPrefix(t, send(client, http.MethodPost, "http://api.test/", chunked), want)
			c.nodes[0].routes.Load().byKey[r.Key].next.Add(3) // each kind of request starts at each backend
		}
		c.nodes[0].routes.Load().byKey[r.Key].next.Add(2)
	}
}

func TestOnlySafeRequestsAreRepeated(t *testing.T) {
	c := newCluster(t, 2)
	r := c.service("api", service.ProtocolHTTP, 8080)
	var seen atomic.Int32
	for i := range 5 {
		c.nodes[0].run(r, service.InstanceID(fmt.Sprint("api-", i)), func(http.ResponseWriter, *http.Request) {
			seen.Add(1)
			panic(http.ErrAbortHandler)
		})
	}
	c.apply()
	for _, n := range c.nodes {
		for method, want := range map[string]int32{http.MethodPost: 1, http.MethodGet: 1 + maxRepeats} {
			wantPrefix(t, send(n.public(), method, "http://api.test/", nil), "502 slipway: the connection closed")
			if got := seen.Swap(0); got != want {
				t.Errorf("instances saw a %s %d times, want %d", method, got, want)
			}
		}
	}
}

func TestInstanceCannotForgeAFailure(t *testing.T) {
	c := newCluster(t, 2)
	c.nodes[0].run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(failureHeader, "denied;;forged")
		fmt.Fprint(w, "answered")
	})
	c.apply()
	wantPrefix(t, get(c.nodes[1].public(), "http://api.test/"), "200 answered")
}

func TestRequestsWaitForAnInstance(t *testing.T) {
	c := newCluster(t, 1)
	n, r := c.nodes[0], c.service("api", service.ProtocolHTTP, 8080)
	c.apply()
	answer := make(chan string)
	go func() { answer <- get(n.public(), "http://api.test/") }()
	eventually(t, "the request has found no instance", func() bool { return n.open.Load() > 0 })
	n.run(r, "api-1", nil)
	c.apply()
	wantPrefix(t, <-answer, "200 api-1")

	n.hold, r.Backends = time.Millisecond, nil
	c.apply()
	wantPrefix(t, get(n.public(), "http://api.test/"), "503 slipway: beta/api has no available instance")
}

func TestBalancingSkipsUnhealthyAndSuspectInstances(t *testing.T) {
	c := newCluster(t, 3)
	r := c.service("api", service.ProtocolHTTP, 8080)
	for i, host := range []int{0, 1, 1, 2} {
		c.nodes[host].run(r, service.InstanceID(fmt.Sprint(i)), nil)
	}
	client := c.nodes[0].public()
	check := func(want ...string) {
		t.Helper()
		c.apply()
		var got []string
		for range r.Backends {
			got = append(got, strings.Fields(get(client, "http://api.test/"))[1])
		}
		if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
			t.Errorf("requests went to %v, want %v", got, want)
		}
	}
	check("0", "1", "2", "3")
	c.nodes[0].instances[0].Unhealthy, c.nodes[1].instances[0].Unhealthy, r.Backends[3].Suspect = true, true, true
	check("2")
	c.nodes[1].instances[1].Unhealthy = true
	check("3")
}

func TestDrain(t *testing.T) {
	c := newCluster(t, 2)
	n, stale, r := c.nodes[0], c.nodes[1], c.service("api", service.ProtocolHTTP, 8080)
	stale.hold = time.Millisecond
	arrived, finish := make(chan struct{}), make(chan struct{})
	n.run(r, "api-1", func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/slow" {
			close(arrived)
			<-finish
		}
		fmt.Fprint(w, "done")
	})
	c.apply()
	answer := make(chan string)
	go func() { answer <- get(stale.public(), "http://api.test/slow") }()
	<-arrived
	in := n.routes.Load().instances["api-1"]
	if err := in.drain(t.Context()); err == nil {
		t.Error("an instance in rotation was drained")
	}
	r.Backends, n.instances[0].Draining = nil, true
	c.apply(n)
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if err := in.drain(short); err == nil {
		t.Error("drain returned while a request was open")
	}
	wantPrefix(t, get(stale.public(), "http://api.test/straggler"), "200 done")
	close(finish)
	if err := in.drain(t.Context()); err != nil {
		t.Error(err)
	}
	wantPrefix(t, <-answer, "200 done")
	wantPrefix(t, get(stale.public(), "http://api.test/late"), "503 ")
}

func TestSilentHostIsSkippedUntilItAnswers(t *testing.T) {
	c := newCluster(t, 2)
	n, other, r := c.nodes[0], c.nodes[1], c.service("api", service.ProtocolHTTP, 8080)
	n.run(r, "here", nil)
	other.run(r, "there", nil)
	c.apply()
	address := other.address(other.ports.Mesh)
	other.mu.Lock()
	other.listeners[address].Close()
	delete(other.listeners, address)
	other.mu.Unlock()
	silent := must(net.Listen("tcp", address)) // accepts nothing
	client := n.public()
	for range 4 {
		wantPrefix(t, send(client, http.MethodPost, "http://api.test/", strings.NewReader("x")), "200 here 1")
	}
	if !n.routes.Load().hosts[other.agent].down.Load() {
		t.Error("the silent host is not marked as down")
	}
	silent.Close()
	other.mu.Lock()
	err := other.listen(t.Context(), address, false, other.acceptMesh)
	other.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the host gets requests again", func() bool { return strings.HasPrefix(get(client, "http://api.test/"), "200 there") })
}
