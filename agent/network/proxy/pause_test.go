package proxy

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestPausedInstanceFailsNoCall(t *testing.T) {
	c := newCluster(t, 2)
	own, other := c.nodes[0], c.nodes[1]
	api, db := c.service("api", service.ProtocolHTTP, 8080), c.service("db", service.ProtocolTCP, 5432)
	c.service("web", service.ProtocolHTTP, 8080, service.Peer{Name: "db"})
	var paused atomic.Bool
	own.run(api, "api-1", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "paused: ", paused.Load()) })
	own.place(db, "db-1", echo(t, loopback().String()+":0", "hello"))
	pause := func(on bool) {
		paused.Store(on)
		own.instances[0].Paused, own.instances[1].Paused = on, on
		c.apply()
	}
	pause(true)
	var calls sync.WaitGroup
	for _, n := range []*node{own, other} {
		calls.Go(func() { wantPrefix(t, send(n.public(), http.MethodPost, "http://api.test/", nil), "200 paused: false") })
		calls.Go(func() {
			if got := converse(t, must(n.dialFrom("web", "db:5432"))); got != "hello" || paused.Load() {
				t.Errorf("the connection got %q, and the instance is paused: %v", got, paused.Load())
			}
		})
	}
	eventually(t, "all calls wait at their instance", func() bool {
		_, requests := own.routes.Load().instances["api-1"].describe()
		_, connections := own.routes.Load().instances["db-1"].describe()
		return requests == 2 && connections == 2
	})
	pause(false)
	calls.Wait()
}
