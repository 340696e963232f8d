package proxy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// BenchmarkOrdinaryRequest sends requests that have baggage but belong to no change. Its figures include
// the client and the instance. It also compiles for a version without changes, which ignores them in the table.
func BenchmarkOrdinaryRequest(b *testing.B) {
	for _, changes := range []int{0, 50} {
		c := newCluster(b, 1)
		n := c.nodes[0]
		c.service("web", service.ProtocolHTTP, 8080, peers("api")...)
		n.run(c.service("api", service.ProtocolHTTP, 8080), "api-1", func(http.ResponseWriter, *http.Request) {})
		for i := range changes {
			r := &service.Route{Key: service.Key{Environment: "sandbox", Service: "api", Sandbox: fmt.Sprint("pr-", i)}, Tenant: "acme"}
			err := json.Unmarshal(fmt.Appendf(nil, `{"Changes": [{"Token": "%016d", "Bases": ["beta"], "Own": true}]}`, i), r)
			if err != nil {
				b.Fatal(err)
			}
			c.routes = append(c.routes, r)
		}
		c.apply()
		b.Run(fmt.Sprint("public/changes=", changes), func(b *testing.B) { benchmarkGet(b, n.public(), "http://api.test") })
		b.Run(fmt.Sprint("peer/changes=", changes), func(b *testing.B) { benchmarkGet(b, n.from("web"), "http://api") })
	}
}

func benchmarkGet(b *testing.B, client *http.Client, url string) {
	b.ReportAllocs()
	before := cpuTime()
	for b.Loop() {
		got := get(client, url, "Baggage", "user.id=alice,session=4bf92f3577b34da6,region=eu-west-1;p")
		if got != "200 " {
			b.Fatal(got)
		}
	}
	b.ReportMetric(float64(cpuTime()-before)/float64(b.N), "cpu-ns/op")
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
