package scaler

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
)

// maxHandOver bounds how long a host runs only to upload its caches, as during an outage of the bucket.
const maxHandOver = 15 * time.Minute

// handOver is a postponed stop. One that has not been due for a minute is forgotten.
type handOver struct{ first, last time.Time }

// afterHandOver leaves out the stops of hosts that are still uploading caches for unfinished steps. The next
// plan decides them again.
func (t *term) afterHandOver(ctx context.Context, v *state.View, s scale.Situation, changes []scale.Change) (due []scale.Change) {
	now := time.Now()
	maps.DeleteFunc(t.handOvers, func(_ string, h handOver) bool { return now.Sub(h.last) > time.Minute })
	pending := make([]error, len(changes))
	var asking sync.WaitGroup
	for i, c := range changes {
		if c.Action == scale.Stop && t.HandOver != nil {
			asking.Go(func() { pending[i] = t.handOverHost(ctx, v, s, c.Host) })
		}
	}
	asking.Wait()
	for i, c := range changes {
		h, postponed := t.handOvers[c.Host]
		if !postponed {
			h.first = now
		}
		switch {
		case pending[i] == nil:
			due = append(due, c)
		case now.Sub(h.first) >= maxHandOver:
			t.Log.WarnContext(ctx, "stopping a host whose caches are not uploaded", "host", c.Host, "error", pending[i])
			due = append(due, c)
		default:
			t.handOvers[c.Host] = handOver{first: h.first, last: now}
		}
	}
	return due
}

func (t *term) handOverHost(ctx context.Context, v *state.View, s scale.Situation, id string) error {
	for _, h := range s.Hosts {
		if h.ID != id {
			continue
		}
		for _, agent := range h.Agents {
			err := t.HandOver(ctx, v.Agent(agent))
			if err != nil {
				return err
			}
		}
	}
	return nil
}
