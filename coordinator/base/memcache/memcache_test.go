package memcache

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

func TestPutDisplacesPopularValues(t *testing.T) {
	t.Parallel()
	c := New[int, int](100)
	for key := range 50 {
		c.Put(key, key, 30)
		for range 20 {
			_, ok := c.Get(key)
			if !ok {
				t.Fatalf("value %d was evicted before it was read", key)
			}
		}
		if c.Len() > 3 {
			t.Fatalf("the cache has %d values of weight 30", c.Len())
		}
	}
}

func TestValueInUseIsKept(t *testing.T) {
	t.Parallel()
	const used = -1
	c := New[int, int](1600)
	c.Put(used, 7, 1)
	for key := range 100 {
		c.Put(key, key, 100)
		got, _ := c.Get(used)
		if got != 7 {
			t.Fatalf("the value in use was evicted after %d others", key)
		}
	}
}

func TestLimit(t *testing.T) {
	t.Parallel()
	type cache = Cache[int, int]
	for name, tt := range map[string]struct {
		change func(*cache)
		want   int // values, of two with weight 4 before
	}{
		"a value that fits":          {func(c *cache) { c.Put(3, 0, 2) }, 3},
		"a replacement":              {func(c *cache) { c.Put(1, 0, 6) }, 2},
		"a value of the full weight": {func(c *cache) { c.Put(3, 0, 10) }, 1},
		"a value above the limit":    {func(c *cache) { c.Put(3, 0, 11) }, 2},
		"an offer above the limit":   {func(c *cache) { c.Offer(3, 0, 1<<32+1) }, 2},
		"an oversized replacement":   {func(c *cache) { c.Put(1, 0, 11) }, 1},
		"a reservation":              {func(c *cache) { c.Reserve(3) }, 1},
		"a reservation that fits":    {func(c *cache) { c.Reserve(2) }, 2},
		"a deletion":                 {func(c *cache) { c.Delete(1) }, 1},
		"values without weight count": {func(c *cache) {
			c.Reserve(10)
			for key := range 100 {
				c.Offer(key, 0, 0)
			}
		}, 10},
	} {
		t.Run(name, func(t *testing.T) {
			c := New[int, int](10)
			c.Put(1, 0, 4)
			c.Put(2, 0, 4)
			tt.change(c)
			if c.Len() != tt.want {
				t.Errorf("got %d values, want %d", c.Len(), tt.want)
			}
		})
	}
}

// Evicting the least recently used value would give no hits at all.
func TestOfferBeatsRandomEvictionOnRepeatedScans(t *testing.T) {
	t.Parallel()
	const capacity, weight, scans = 500, 1000, 20
	for name, tt := range map[string]struct {
		keys   int
		random float64 // the hit rate r of random eviction, for which r = exp(-(1-r) * keys/capacity)
	}{
		"a fifth too many": {600, 0.69},
		"half too many":    {750, 0.42},
		"twice as many":    {1000, 0.21},
		"four times":       {2000, 0.02},
	} {
		t.Run(name, func(t *testing.T) {
			c := New[int, int](capacity * weight)
			hits := 0
			for i := range (1 + scans) * tt.keys {
				_, ok := c.Get(i % tt.keys)
				if ok {
					hits++
				} else {
					c.Offer(i%tt.keys, 0, weight)
				}
			}
			rate := float64(hits) / float64(scans*tt.keys)
			t.Logf("hit rate %.2f", rate)
			if rate < tt.random {
				t.Errorf("the hit rate is %.2f, want at least %.2f", rate, tt.random)
			}
		})
	}
}
