package trigger_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
)

const dependsOn = "Depends-On: #99"

// mergeUnseen opens and squashes a pull request without any event, and returns the merge commit.
func (b *bed) mergeUnseen(branch, base, body string) string {
	b.Helper()
	b.forge.Push(repo, branch, files{branch + "-" + base + fmt.Sprint(time.Now().UnixNano()): "new"})
	p := b.forge.OpenPullRequest(repo, "maintainer", branch).PullRequest
	b.forge.Retarget(repo, p.Number, base)
	b.forge.Describe(repo, p.Number, body)
	b.check(b.forge.Merge(b.Context(), repo, p.Number, p.HeadCommit, false))
	merged, err := b.forge.PullRequest(b.Context(), repo, p.Number)
	b.check(err)
	return merged.MergeCommit
}

// landed returns the commits by which the gate finds a pull request.
func (b *bed) landed(number int) (commits []string) {
	v := b.store.View()
	d := state.GraphOf(v).DependentPull(state.PullOf(v.Repos()[0], number))
	if d == nil {
		return nil
	}
	for _, l := range d.Landings {
		commits = append(commits, l.Commit)
	}
	return commits
}

func TestUnseenMergeIsRecordedBeforeItsRun(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.link()
		merge := b.mergeUnseen("topic", "main", dependsOn)
		b.setLoss(func(op state.Op) (before, after bool) {
			if op.Name() == "run.create" && !slices.Contains(b.landed(1), merge) {
				b.Error("the run precedes the record")
			}
			return false, false
		})
		b.push("main", files{"later": "new"})
		b.last(1)
	})
}

func TestRefusedRecordOfAMergeHoldsThePush(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.must(&state.RaiseLevel{Level: state.Level})
		b.link()
		merge := b.mergeUnseen("topic", "main", dependsOn)
		b.setLoss(func(op state.Op) (before, after bool) { return op.Name() == "pull_request.dependencies", false })
		b.push("main", files{"later": "new"})
		b.last(0)
		b.setLoss(nil)
		b.pass(2 * time.Hour)
		if !slices.Contains(b.landed(1), merge) {
			b.Error("the merge was not recorded later")
		}
	})
}

func TestNewLeaderFindsUnseenMerge(t *testing.T) {
	run(t, files{"README": "r"}, func(b *bed) {
		b.link()
		b.push("main", files{"first": "new"})
		b.check(b.tasks.Stop())
		merge := b.mergeUnseen("topic", "main", dependsOn)
		b.pass(72 * time.Hour)
		b.elect("https://ci.test")
		b.pass(time.Minute)
		if got := b.landed(1); !slices.Equal(got, []string{merge}) {
			b.Errorf("got %v, want %s", got, merge)
		}
	})
}

func TestSquashesAreFollowed(t *testing.T) {
	// Each case begins with pull request 1 merged into the branch side, and returns the later merges that have it.
	for name, later := range map[string]func(b *bed, merge string) []string{
		"into main": func(b *bed, _ string) []string { return []string{b.mergeUnseen("side", "main", "")} },
		"twice": func(b *bed, _ string) []string {
			b.forge.Push(repo, "staging", files{"staging": "new"})
			return []string{b.mergeUnseen("side", "staging", ""), b.mergeUnseen("staging", "main", "")}
		},
		"after a rebase": func(b *bed, _ string) []string {
			b.forge.SetRef(repo, forge.BranchPrefix+"side", b.push("main", files{"moved": "new"}))
			return []string{b.mergeUnseen("side", "main", "")}
		},
		"from a copy of the branch": func(b *bed, merge string) []string {
			b.forge.SetRef(repo, forge.BranchPrefix+"copy", merge)
			return []string{b.mergeUnseen("copy", "main", "")}
		},
		"with lines that are added afterwards": func(b *bed, _ string) []string {
			b.forge.Describe(repo, 1, "")
			squash := b.mergeUnseen("side", "main", "")
			b.pass(3 * time.Hour)
			b.forge.Describe(repo, 1, dependsOn)
			return []string{squash}
		},
		"not by an unrelated branch": func(b *bed, _ string) []string {
			b.mergeUnseen("other", "main", "")
			return nil
		},
		"not by a second squash, or out of main into a topic": func(b *bed, _ string) []string {
			first := b.mergeUnseen("side", "main", "")
			b.pass(2 * time.Hour)
			b.forge.Push(repo, "next", files{"next": "new"})
			b.mergeUnseen("side", "main", "")
			b.mergeUnseen("main", "next", "")
			return []string{first}
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{"README": "r"}, func(b *bed) {
				b.link()
				b.forge.Push(repo, "side", files{"side": "new"})
				merge := b.mergeUnseen("topic", "side", dependsOn)
				want := append([]string{merge}, later(b, merge)...)
				b.pass(2 * time.Hour)
				if got := b.landed(1); !slices.Equal(got, want) {
					b.Errorf("got %v, want %v; deliveries:\n%s", got, want, b.outcomes())
				}
			})
		})
	}
}

func TestEarlierSquashOfTheBranchIsNotFollowed(t *testing.T) {
	run(t, files{"README": "r"}, func(b *bed) {
		b.link()
		b.mergeUnseen("develop", "main", "")
		b.pass(time.Second)
		merge := b.mergeUnseen("topic", "develop", dependsOn)
		b.pass(2 * time.Hour)
		if got := b.landed(2); !slices.Equal(got, []string{merge}) {
			b.Errorf("got %v, want only %s", got, merge)
		}
	})
}

func TestCommentNamesMissingDependency(t *testing.T) {
	run(t, onPull, func(b *bed) {
		b.must(&state.RaiseLevel{Level: state.Level})
		b.link()
		b.forge.Push(repo, "topic", files{"topic": "new"})
		b.deliver(b.forge.OpenPullRequest(repo, "maintainer", "topic"))
		b.mergeUnseen("old", "main", "")
		b.deliver(b.forge.Describe(repo, 1, "Depends-On: #2, #99"))
		b.wantComment("- Depends on `acme/api#2`, which is merged", "- ❌ Depends on `acme/api#99`, which was not found")
	})
}

func TestNearMissIsReportedWithoutAWorkflow(t *testing.T) {
	for name, edited := range map[string]bool{"when it is opened": false, "after an edit": true} {
		t.Run(name, func(t *testing.T) {
			run(t, files{"README": "r"}, func(b *bed) {
				b.must(&state.RaiseLevel{Level: state.Level})
				b.link()
				b.forge.Push(repo, "topic", files{"topic": "new"})
				opened := b.forge.OpenPullRequest(repo, "maintainer", "topic")
				if edited {
					b.deliver(opened)
				}
				b.deliver(b.forge.Describe(repo, 1, "Depends on #99"))
				b.wantComment("is not a Depends-On line")
			})
		})
	}
}

func TestUnlistedMergesAreRecordedAsAnError(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.link()
		merge := b.mergeUnseen("topic", "main", dependsOn)
		b.forge.Fail(func(method string) error {
			if method == "MergedPullRequests" {
				return forge.ErrDenied
			}
			return nil
		})
		b.push("main", files{"later": "new"})
		b.last(1)
		if b.store.View().Repos()[0].MergesError == "" {
			b.Error("the gate cannot see that records are missing")
		}
		b.forge.Fail(nil)
		b.pass(2 * time.Hour)
		if b.store.View().Repos()[0].MergesError != "" || !slices.Contains(b.landed(1), merge) {
			b.Error("the link has not caught up")
		}
	})
}

func TestClosedPullRequestKeepsItsLines(t *testing.T) {
	run(t, files{"README": "r"}, func(b *bed) {
		b.link()
		b.forge.Push(repo, "topic", files{"topic": "new"})
		b.forge.OpenPullRequest(repo, "maintainer", "topic")
		b.deliver(b.forge.Describe(repo, 1, dependsOn))
		b.deliver(b.forge.ClosePullRequest(repo, 1))
		v := b.store.View()
		records := state.GraphOf(v).Dependents(v.Repos()[0])
		if len(records) != 1 || !records[0].Closed {
			b.Errorf("the records are %+v", records)
		}
	})
}
