package dispatch

import (
	"slices"
	"sync"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestFailedRenewalIsRepeated(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a := b.registered("n1")
	stream := a.listen(nil)
	stream.next(t)
	const revision = 1
	for _, c := range []struct {
		problem string
		behind  []string
	}{
		{problem: "cannot save node credentials: no space left on device", behind: []string{"n1"}},
		{},
	} {
		var renewal sync.WaitGroup
		renewal.Go(func() { b.service.RenewKits(t.Context(), revision) })
		order := stream.next(t).GetOrders()[0]
		_, err := a.client.Answer(t.Context(), &pb.AnswerRequest{Id: order.GetId(), Problem: c.problem})
		if err != nil {
			t.Fatal(err)
		}
		renewal.Wait()
		behind := b.service.Behind(revision)
		if !slices.Equal(behind, c.behind) {
			t.Fatalf("after the problem %q, the rotation waits for %v, want %v", c.problem, behind, c.behind)
		}
	}
}
