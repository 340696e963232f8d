package runview

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The last state of a step stands behind its log, and so does another one that comes
// without a new attempt: a retry that was canceled before it ran.
func TestLastStatesBehindTheLog(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	log := &ending{printed: make(chan struct{})}
	f := &follower{screen: NewScreen(&out, false), seen: map[string]string{}, ends: map[string]*ending{"s": log}, group: &errgroup.Group{}}
	show := func(state string) {
		f.show(t.Context(), &pb.Run{Steps: []*pb.Step{{Id: "s", State: state}}})
	}
	show("failed")
	f.screen.line("the end of the log")
	close(log.printed)
	for _, state := range []string{"failed", "pending", "canceled"} {
		if err := f.group.Wait(); err != nil {
			t.Fatal(err)
		}
		show(state)
	}
	if err := f.group.Wait(); err != nil {
		t.Fatal(err)
	}
	f.screen.close()
	places := []int{strings.Index(out.String(), "the end"), strings.Index(out.String(), "failed"), strings.Index(out.String(), "canceled")}
	if places[0] < 0 || !slices.IsSorted(places) {
		t.Errorf("printed:\n%s", out.String())
	}
}
