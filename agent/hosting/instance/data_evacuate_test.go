package instance

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestEvacuationTimeline(t *testing.T) {
	const never = 100 * time.Hour
	for name, tc := range map[string]struct {
		// The times count from the notice. A last backup takes 10 seconds.
		deadline, instanceLeaves, volumeLeaves, copiesUntil, stepsEnd time.Duration
		closes, ends                                                  time.Duration
	}{
		"empty host":                   {ends: balancerWait},
		"slow replacement":             {instanceLeaves: time.Minute, ends: time.Minute},
		"no other host":                {instanceLeaves: never, ends: stallWait},
		"long move":                    {volumeLeaves: time.Hour, copiesUntil: time.Hour, ends: time.Hour},
		"volume cannot move":           {volumeLeaves: never, closes: stallWait, ends: stallWait + 10*time.Second},
		"a step still runs":            {volumeLeaves: never, stepsEnd: time.Hour, closes: time.Hour, ends: time.Hour + 10*time.Second},
		"deadline, volume":             {deadline: 2 * time.Minute, volumeLeaves: never, closes: 75 * time.Second, ends: 85 * time.Second},
		"deadline, instance":           {deadline: 2 * time.Minute, instanceLeaves: never, ends: 2*time.Minute - exitMargin},
		"deadline in the past":         {deadline: -time.Hour, volumeLeaves: time.Minute, ends: time.Minute},
		"backup outlasts the deadline": {deadline: 2 * time.Second, volumeLeaves: never, ends: 10 * time.Second},
		"deadline during a move": {
			deadline: 2 * time.Minute, volumeLeaves: never, copiesUntil: never, closes: 75 * time.Second, ends: 2*time.Minute - exitMargin,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var closed time.Duration
				e := &evacuation{departure: &departure{}, stepsEnded: func() bool { return time.Since(began) >= tc.stepsEnd }}
				if tc.deadline != 0 {
					e.setDeadline(began.Add(tc.deadline))
				}
				e.report = func() {
					if e.closing.Load() {
						closed = time.Since(began)
					}
				}
				e.observe = func() (left Remainder, transferring bool) {
					now := time.Since(began)
					if now < tc.instanceLeaves {
						left.Instances = 1
					}
					if now < tc.volumeLeaves {
						left.Volumes = 1
					}
					if !e.closing.Load() || now < closed+10*time.Second {
						left.Unsaved = left.Volumes
					}
					return left, now < tc.copiesUntil
				}
				e.run(t.Context())
				ended := time.Since(began)
				if closed.Round(time.Second) != tc.closes || ended.Round(time.Second) != tc.ends {
					t.Errorf("closed after %s and ended after %s, want %s and %s", closed, ended, tc.closes, tc.ends)
				}
			})
		})
	}
}
