package certificates

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
)

func TestRenewalFollowsTheCA(t *testing.T) {
	t.Parallel()
	after := func(age time.Duration) func(*state.KeyPair) (time.Time, error) {
		return func(p *state.KeyPair) (time.Time, error) { return p.NotBefore.Add(age), nil }
	}
	revoked := func(p *state.KeyPair) (time.Time, error) {
		if time.Since(p.NotBefore) < 3*day-time.Hour {
			return p.RenewAt(), nil
		}
		return time.Now().Add(-time.Hour), nil
	}
	for _, test := range []struct {
		name   string
		window func(*state.KeyPair) (time.Time, error)
		want   time.Duration // between the first two orders
	}{
		{"earlier window", after(10 * day), 10 * day},
		{"later window", after(89 * day), 60 * day},
		{"revocation", revoked, 3 * day},
		{"always now", after(-day), time.Hour},
		{"failure", func(*state.KeyPair) (time.Time, error) { return time.Time{}, errors.New("HTTP 500") }, 60 * day},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.window = test.window
				c.lead(test.want + time.Minute)
				if len(c.orders) != 2 || c.orders[1].Sub(c.orders[0]) != test.want {
					t.Errorf("got orders at %v, want two that are %s apart", c.orders, test.want)
				}
			})
		})
	}
}
