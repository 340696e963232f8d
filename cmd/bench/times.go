package main

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// times are how long something took, again and again.
type times []time.Duration

// at returns the quantile q in milliseconds.
func (t times) at(q float64) float64 {
	if len(t) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(t))
	return ms(s[min(int(q*float64(len(s))), len(s)-1)])
}

func (t times) p50() float64 { return t.at(0.5) }

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// span is how long one figure may take on a slow machine: from then on it makes
// do with the rounds it has, of which there is one at least.
type span struct{ end time.Time }

func (b *bed) span() span {
	if b.quick {
		return span{time.Now().Add(6 * time.Second)}
	}
	return span{time.Now().Add(25 * time.Second)}
}

func (s span) over() bool { return time.Now().After(s.end) }

// inTurn runs floor and ours n times in turn, each first as often as the other,
// and times them. One round goes ahead that is not counted.
func inTurn(ctx context.Context, s span, n int, floor, ours func(ctx context.Context) error) (f, o times, err error) {
	timed := func(t *times, what func(ctx context.Context) error, counts bool) {
		if err != nil {
			return
		}
		began := time.Now()
		if err = what(ctx); counts {
			*t = append(*t, time.Since(began))
		}
	}
	for i := -1; i < n && err == nil && (i < 1 || !s.over()); i++ {
		if i%2 == 0 {
			timed(&f, floor, i >= 0)
			timed(&o, ours, i >= 0)
		} else {
			timed(&o, ours, i >= 0)
			timed(&f, floor, i >= 0)
		}
	}
	return f, o, err
}

// rate runs what by so many at once until it ran n times; per second.
func rate(ctx context.Context, workers, n int, what func(ctx context.Context) error) (float64, error) {
	var taken atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	began := time.Now()
	for range workers {
		g.Go(func() error {
			for int(taken.Add(1)) <= n {
				if err := what(ctx); err != nil {
					return err
				}
			}
			return nil
		})
	}
	err := g.Wait()
	return float64(n) / time.Since(began).Seconds(), err
}

// rates are so many a second, measured again and again.
type rates []float64

func (r rates) median() float64 {
	if len(r) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(r))
	return s[len(s)/2]
}
