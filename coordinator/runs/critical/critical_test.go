package critical

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func wall(s int) time.Time         { return time.Unix(1e9+int64(s), 0) }
func cluster(s int) ci.ClusterTime { return ci.ClusterTime(time.Duration(500+s) * time.Second) }

// builder creates a run whose agents' clocks are ahead by skew seconds.
type builder struct {
	ci.Run
	skew      int
	promotion *Promotion
}

func newRun(skew int) *builder {
	return &builder{Run: ci.Run{CreatedAt: wall(0), Workflow: &ci.Workflow{}}, skew: skew}
}

func (b *builder) step(def ci.Step) *ci.StepRun {
	s := &ci.StepRun{ID: def.ID, Generation: 1}
	b.Workflow.Steps = append(b.Workflow.Steps, def)
	b.Steps = append(b.Steps, s)
	return s
}

func (b *builder) needing(id string, needs ...string) *ci.StepRun {
	return b.step(ci.Step{ID: id, Needs: needs})
}

func (b *builder) open(s *ci.StepRun, from, to int) {
	s.StartedAt = wall(from)
	s.FinishedAt = wall(to)
	if s.FinishedAt.After(b.FinishedAt) {
		b.FinishedAt = s.FinishedAt
	}
}

func (b *builder) attempt(s *ci.StepRun, queued, assigned, started, ended int) *ci.Attempt {
	a := &ci.Attempt{
		Number: len(s.Attempts) + 1, Generation: s.Generation, Fence: 1, Exited: true, QueuedAt: wall(queued), QueuedSince: cluster(queued),
		AssignedAt: cluster(assigned), RunningTime: cluster(started), StartedAt: wall(started + b.skew), FinishedAt: wall(ended + b.skew),
	}
	s.Attempts = append(s.Attempts, a)
	b.open(s, started+b.skew, ended)
	return a
}

func (b *builder) path() []Segment {
	child := newRun(b.skew)
	child.attempt(child.needing("inner"), 0, 20, 21, 30)
	return Path(&b.Run, wall(100), Related{
		Child:     func(id ci.RunID) *ci.Run { return map[ci.RunID]*ci.Run{"child": &child.Run}[id] },
		Promotion: func(string) *Promotion { return b.promotion },
	})
}

func describe(path []Segment) string {
	var parts []string
	for _, s := range path {
		parts = append(parts, fmt.Sprint(s.Step, " ", cmp.Or(s.Cause, string(s.Phase)), " ", (s.To-s.From).Seconds()))
	}
	return strings.Join(parts, ", ")
}

func TestPath(t *testing.T) {
	for name, c := range map[string]struct {
		want  string
		build func(*builder)
	}{
		"too short for a heartbeat": {"a agent 240, a preparing 2, a running 1", func(b *builder) {
			b.attempt(b.needing("a"), 0, 240, 242, 243).RunningTime = 0
		}},
		"skipped, reused and finally": {"a running 9, z running 1", func(b *builder) {
			b.attempt(b.needing("a"), 0, 0, 0, 9)
			b.attempt(b.needing("beside"), 0, 0, 0, 8)
			b.needing("skipped", "a")
			b.attempt(b.needing("reused", "skipped"), 9, 9, 9, 9).Reused = &ci.ReusedAttempt{}
			b.attempt(b.step(ci.Step{ID: "z", Finally: true}), 9, 9, 9, 10)
		}},
		"approved deployment": {"d approval 40, d scheduling 10, d deployment 10", func(b *builder) {
			b.open(b.step(ci.Step{ID: "d", Deploy: &ci.DeployStep{}}), 0, 60)
			b.promotion = &Promotion{ApprovedAt: wall(40), StartedAt: wall(50)}
		}},
		"unapproved deployment": {"d approval 60", func(b *builder) {
			b.open(b.step(ci.Step{ID: "d", Deploy: &ci.DeployStep{}}), 0, 60)
			b.promotion = &Promotion{Unapproved: true}
		}},
		"deployment without gates": {"d deployment 60", func(b *builder) {
			b.open(b.step(ci.Step{ID: "d", Deploy: &ci.DeployStep{}}), 0, 60)
			b.promotion = &Promotion{StartedAt: wall(0)}
		}},
		"retries": {"a running 5, a backoff 3, a agent 1, a running 4, a manual_retry 47, a running 2", func(b *builder) {
			s := b.needing("a")
			b.attempt(s, 0, 0, 0, 5)
			b.attempt(s, 5, 9, 9, 13).NotBefore = cluster(8)
			s.Generation++
			b.attempt(s, 60, 60, 60, 62)
		}},
		"a group and an approval": {"ask concurrency_group 10, ask approval 30, a running 1", func(b *builder) {
			b.Group = "deploy"
			b.open(b.step(ci.Step{ID: "ask", Block: &ci.Block{}}), 10, 40)
			b.needing("skipped", "ask")
			b.attempt(b.needing("a", "skipped"), 40, 40, 40, 41)
		}},
		"a child run": {"t agent 20, t preparing 1, t child_run 9", func(b *builder) {
			s := b.step(ci.Step{ID: "t", Trigger: &ci.ChildRun{}})
			s.Child = "child"
			b.open(s, 0, 30)
		}},
		"still held":   {" concurrency_group 100", func(b *builder) { b.Held = true }},
		"still queued": {"a agent 100", func(b *builder) { b.needing("a").Attempts = []*ci.Attempt{{Generation: 1, QueuedAt: wall(0)}} }},
	} {
		for _, skew := range []int{0, 3, -3, 3600, -3600} {
			b := newRun(skew)
			c.build(b)
			got := describe(b.path())
			if got != c.want {
				t.Errorf("%s with a skew of %ds: %s", name, skew, got)
			}
		}
	}
}

func TestOutageOfTheLeaderIsWaiting(t *testing.T) {
	b := newRun(0)
	a := b.attempt(b.needing("a"), 0, 61, 63, 70)
	a.AssignedAt = cluster(1)
	a.RunningTime = cluster(3)
	got := describe(b.path())
	if got != "a agent 61, a preparing 2, a running 7" {
		t.Error(got)
	}
}

// In a random graph, the phases are those of the longest chain, whatever each agent's clock says.
func TestPathIsTheLongestChain(t *testing.T) {
	type sums struct{ waiting, preparing, running, end int }
	for seed := range uint64(300) {
		random, b := rand.New(rand.NewPCG(seed, 0)), newRun(0)
		var all []sums
		var want sums
		for i := range 1 + random.IntN(12) {
			var needs []string
			var own sums
			for j, other := range all {
				if random.IntN(3) > 0 {
					continue
				}
				needs = append(needs, fmt.Sprint(j))
				if other.end > own.end {
					own = other
				}
			}
			s := b.needing(fmt.Sprint(i), needs...)
			for range random.IntN(3) {
				w, p, r := random.IntN(1e6), random.IntN(1e6), 1+random.IntN(1e6)
				b.skew = random.IntN(2e6) - 1e6
				b.attempt(s, own.end, own.end+w, own.end+w+p, own.end+w+p+r)
				own = sums{own.waiting + w, own.preparing + p, own.running + r, own.end + w + p + r}
			}
			all = append(all, own)
			if own.end > want.end {
				want = own
			}
		}
		b.FinishedAt = wall(want.end)
		got := map[Phase]int{}
		for _, s := range b.path() {
			got[s.Phase] += int((s.To - s.From).Seconds())
		}
		if (sums{got[Waiting], got[Preparing], got[Running], want.end}) != want {
			t.Fatalf("seed %d: got %v, want %+v", seed, got, want)
		}
	}
}

// The parts add up even if the recorded times contradict each other.
func TestPartsAddUp(t *testing.T) {
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		at := func() int { return random.IntN(140) - 20 }
		b := newRun(at())
		for i := range random.IntN(8) {
			def := []ci.Step{{}, {Block: &ci.Block{}}, {Trigger: &ci.ChildRun{}}, {Finally: true}}[random.IntN(4)]
			def.ID = fmt.Sprint(i)
			def.Needs = []string{fmt.Sprint(random.IntN(8))}
			s := b.step(def)
			s.Child = []ci.RunID{"", "child", "deleted"}[random.IntN(3)]
			b.open(s, at(), at())
			for range random.IntN(3) {
				b.attempt(s, at(), at(), at(), at()).Exited = random.IntN(2) == 0
				s.Generation += random.IntN(2)
			}
		}
		b.FinishedAt = []time.Time{{}, wall(100)}[random.IntN(2)]
		var end time.Duration
		for _, s := range b.path() {
			if s.From != end || s.To <= s.From {
				t.Fatalf("seed %d: %+v follows %s", seed, s, end)
			}
			end = s.To
		}
		if end != 100*time.Second {
			t.Fatalf("seed %d: the path ends at %s", seed, end)
		}
	}
}
