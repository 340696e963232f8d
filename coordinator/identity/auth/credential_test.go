package auth

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTokenExpiresByEitherClock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		token ci.Token
		valid bool
	}{
		"no expiry":           {ci.Token{}, true},
		"before both":         {ci.Token{Expires: 20, ExpiresAt: time.Now().Add(time.Hour)}, true},
		"after an outage":     {ci.Token{Expires: 20, ExpiresAt: time.Now().Add(-time.Hour)}, false},
		"wall clock set back": {ci.Token{Expires: 5, ExpiresAt: time.Now().Add(time.Hour)}, false},
	} {
		i := &Interceptor{cfg: Config{Token: func(string) *ci.Token { return &c.token }, Now: func() ci.ClusterTime { return 10 }}}
		_, err := i.holder("secret")
		if (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
