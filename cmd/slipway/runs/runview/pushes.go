package runview

import (
	"context"
	"slices"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

var refEvents = []string{string(ci.OnPush), string(ci.OnTag)}

// push is a ref of a link that, according to the clone, points at a commit.
type push struct {
	link, ref string
	// deadline is when the link has had time to see it. The clone may be out of date, and a tag may be only local.
	deadline time.Time
}

// pushesOf returns the pushes of a commit to the links of the clone, which may be nil.
func pushesOf(ctx context.Context, cl *slipway.Client, tenant string, here *clone.Clone, sha string) (pushes []push, _ error) {
	if here == nil {
		return nil, nil
	}
	repos := slipway.Service(cl, slipwayv1connect.NewRepoServiceClient)
	all, err := repos.ListRepos(ctx, &pb.ListReposRequest{Tenant: tenant})
	if err != nil {
		return nil, err
	}
	for _, link := range here.Links(all.GetRepos()) {
		deadline := time.Now().Add(headWait)
		if link.GetWebhookUrl() == "" {
			deadline = deadline.Add(time.Duration(link.GetPollSeconds() * float64(time.Second)))
		}
		for _, ref := range here.RefsAt(ctx, link.GetUrl(), sha) {
			pushes = append(pushes, push{link.GetId(), ref, deadline})
		}
	}
	return pushes, nil
}

// awaited returns the ref of a push that may still start runs because the server has not seen it, or "".
func (c *CommitRuns) awaited(pushes []push, now time.Time) string {
	if c.state == nil {
		return ""
	}
	for _, p := range pushes {
		recorded := slices.ContainsFunc(c.state.GetHeads(), func(h *pb.LinkRef) bool { return h.GetRepo() == p.link && h.GetRef() == p.ref })
		// The ref may have moved on since. Until a link has recorded a ref that has runs, the state is pending.
		started := slices.ContainsFunc(c.runs, func(run *pb.Run) bool { return run.GetRef() == p.ref && slices.Contains(refEvents, run.GetEvent()) })
		if !recorded && !started && now.Before(p.deadline) {
			return p.ref
		}
	}
	return ""
}
