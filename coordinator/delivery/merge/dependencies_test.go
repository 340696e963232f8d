package merge_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const library = "acme/lib"

// withLibrary links a second repository, and opens pull request 1 in both. It returns the library's head.
func (b *bed) withLibrary() string {
	b.forge.AddRepo(library)
	b.forge.Push(library, "main", files{"README": "lib"})
	b.forge.Grant(library, "ann", forge.PermissionWrite)
	_, err := b.links.Link(b.Context(), links.LinkRequest{Tenant: "shop", ClusterAdmin: true, URL: "https://forge.test/" + library})
	b.check(err)
	b.start("checks: [ci]")
	head := b.forge.Push(library, "field", files{"field": "new"}).After
	b.deliver(b.forge.OpenPullRequest(library, "ann", "field"))
	b.open("one")
	b.finish(b.runs(1)[0], "passed")
	return head
}

func (b *bed) wantComment(text string) {
	b.Helper()
	comments := b.forge.Comments(repo, 1)
	shows := func(c forge.Comment) bool {
		return strings.Contains(c.Body, "#### Change") && strings.Contains(c.Body, text)
	}
	if !slices.ContainsFunc(comments, shows) {
		b.Errorf("no comment has %q: %+v", text, comments)
	}
}

func TestMergeWaitsForDependency(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		head := b.withLibrary()
		b.deliver(b.forge.Describe(repo, 1, "Depends-On: https://forge.test/acme/lib/pull/1"))
		b.say(1, "/merge")
		p := b.want(1, policy.PullWaiting, "acme/api#1 depends on acme/lib#1, which is not merged")
		b.wantStatus(p.Head, policy.PullStatus, forge.StatePending)
		b.wantComment("Depends on `acme/lib#1`, which must be merged first")

		b.deliver(b.forge.Describe(library, 1, "Depends-On: acme/api#1"))
		b.want(1, policy.PullWaiting, "cycle: acme/api#1 → acme/lib#1 → acme/api#1")
		b.wantComment("acme/api#1 → acme/lib#1 → acme/api#1")
		b.forge.Describe(library, 1, "") // its webhook is lost
		b.elect()
		b.pass(2 * time.Hour)
		b.want(1, policy.PullWaiting, "which is not merged")

		b.check(b.forge.Merge(context.Background(), library, 1, head, false))
		b.deliver(b.forge.PullRequestEvent(library, 1, forge.ActionClosed))
		if p := b.store.View().Pull(b.link, 1); p.State == policy.PullTesting {
			b.finish(b.runs(2)[1], "passed")
		}
		b.want(1, policy.PullMerged, "which is merged")
	})
}

func TestBadDependencyKeepsPullRequestOpen(t *testing.T) {
	for name, tt := range map[string]struct{ line, want string }{
		"closed":   {"acme/lib#1", "closed without a merge"},
		"missing":  {"acme/lib#9", "does not exist"},
		"unlinked": {"https://forge.test/acme/other/pull/1", "is not in a linked repository"},
		"itself":   {"#1", "cycle: acme/api#1 → acme/api#1"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.withLibrary()
				b.deliver(b.forge.ClosePullRequest(library, 1))
				b.forge.Describe(repo, 1, "Depends-On: "+tt.line) // the gate must not rely on the webhook
				b.say(1, "/merge")
				b.want(1, policy.PullWaiting, tt.want)
			})
		})
	}
}
