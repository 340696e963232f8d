package dockerproxy

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestClaimsModel has attempts with two concurrent requests each. No request may see another attempt move a name that it
// reads, and each must be granted or refused. synctest fails if one waits forever.
func TestClaimsModel(t *testing.T) {
	seed := testkit.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		var claims Claims
		var mu sync.Mutex
		engine := map[string]string{}
		granted := 0
		var clients sync.WaitGroup
		for client := range uint64(8) {
			clients.Go(func() {
				random := rand.New(rand.NewPCG(seed, client))
				owner := fmt.Sprint("attempt", client/2)
				for range 200 {
					read := fmt.Sprint("name", random.IntN(4))
					write := fmt.Sprint("name", random.IntN(4))
					c := &claim{owner: owner, reads: map[string]string{read: owner}, writes: []string{write}}
					err := claims.await(t.Context(), c, func(string, string) {})
					if err != nil {
						continue
					}
					mu.Lock()
					engine[read] = owner
					mu.Unlock()
					time.Sleep(time.Duration(random.IntN(10)) * time.Second)
					mu.Lock()
					if engine[read] != owner {
						t.Errorf("%s has read the %s of %s", owner, read, engine[read])
					}
					engine[write] = owner
					granted++
					mu.Unlock()
					claims.release(c)
				}
			})
		}
		clients.Wait()
		if granted < 1200 {
			t.Errorf("only %d of 1600 claims were granted", granted)
		}
	})
}

func TestClaimsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var claims Claims
		build := func(owner string) *claim { return &claim{owner: owner, label: owner, writes: []string{"app"}} }
		first := build("first")
		if !claims.try(first) {
			t.Fatal("a free name was refused")
		}
		var order []string
		var waits sync.WaitGroup
		for _, c := range []*claim{{owner: "push", label: "push", reads: map[string]string{"app": "id"}}, build("later")} {
			waits.Go(func() {
				err := claims.await(t.Context(), c, func(name, holder string) { order = append(order, c.owner+" waits for "+holder) })
				if err != nil {
					t.Error(err)
				}
				order = append(order, c.owner)
				claims.release(c)
			})
			synctest.Wait()
		}
		claims.release(first)
		waits.Wait()
		if fmt.Sprintf("%q", order) != `["push waits for first" "later waits for push" "push" "later"]` {
			t.Errorf("a stream of builds can starve a push: %q", order)
		}
	})
}
