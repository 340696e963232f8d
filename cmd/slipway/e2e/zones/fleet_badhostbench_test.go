//go:build e2e && bench

package zones

import (
	"flag"
	"fmt"
	"testing"
	"time"
)

var badHostRounds = flag.Int("badhost.rounds", 3, "how often TestE2EBadHostThroughput measures each figure")

// TestE2EBadHostThroughput is `make bench-bad-host`: 60 steps with one of three hosts broken, and with that host drained.
//
//test:suite scale
func TestE2EBadHostThroughput(t *testing.T) {
	f := newBuildFleet(t)
	h := f.hosts[2]
	measure := func(steps int) float64 {
		began := time.Now()
		r := f.final(t, f.build(t, steps, works(2)))
		if r.GetState() != "passed" {
			t.Fatal(text(r))
		}
		return time.Since(began).Seconds()
	}
	measure(6) // every host gets the image and a mirror
	var healthy, broken []float64
	for range *badHostRounds {
		f.must(t, "agent", "drain", h.host.name)
		healthy = append(healthy, measure(60))
		f.must(t, "agent", "resume", h.host.name)

		repair := refuse(t, h, "tcp", "5000")
		broken = append(broken, measure(60))
		repair()
		f.must(t, "agent", "resume", h.host.name)
	}
	fmt.Printf("seconds for 60 steps: %.1f with a broken third host, %.1f on two hosts: %.2fx\n", broken, healthy, median(broken)/median(healthy))
}
