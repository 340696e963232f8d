package awsaccess

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
)

// reuse is how long a session or a login is served. It is short, so that every
// holder gets nearly the full lifetime, and a change in IAM soon takes effect.
const reuse = 5 * time.Minute

// cache keeps the rate of STS and ECR calls independent of the number of steps and instances.
type cache[T any] struct {
	calls singleflight.Group

	mu      sync.Mutex
	entries map[string]entry[T]
}

type entry[T any] struct {
	value T
	at    time.Time
}

// get returns a recent value, or loads one. It does not keep errors.
func (c *cache[T]) get(ctx context.Context, key string, load func(context.Context) (T, error)) (T, error) {
	result, err, _ := c.calls.Do(key, func() (any, error) {
		value, ok := c.recent(key)
		if ok {
			return value, nil
		}
		// The call is shared, so one caller's cancellation must not end it.
		value, err := load(context.WithoutCancel(ctx))
		if err == nil {
			c.put(key, value)
		}
		return value, err
	})
	value, _ := result.(T)
	return value, err
}

func (c *cache[T]) recent(key string) (T, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ string, e entry[T]) bool { return time.Since(e.at) >= reuse })
	e, ok := c.entries[key]
	return e.value, ok
}

func (c *cache[T]) put(key string, value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = map[string]entry[T]{}
	}
	// The wall clock, unlike the monotonic one, also advances while a host is suspended.
	c.entries[key] = entry[T]{value, time.Now().Round(0)}
}
