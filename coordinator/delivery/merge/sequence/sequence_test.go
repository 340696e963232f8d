package sequence_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	evaluate "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

var (
	errLost    = errors.New("no answer")
	errRefused = errors.New("refused")
	maintainer = ci.Actor{Kind: ci.ActorUser, Name: "maintainer"}
	policies   = []*policy.Policy{{Name: "p", Review: &policy.Review{Approvals: 1, LatestCommit: true, NotAuthor: true, NoChangeRequests: true}}}
)

// change is a pull request on the simulated forge. A commit's name ends in "!" if it
// passes alone but fails together with another such commit.
type change struct {
	head     string
	reviews  []evaluate.Review
	approved map[string]bool // every commit that was ever approved
	asked    map[string]bool // every commit that /merge was ever given for
	merged   bool
	// withdrawn is set from /merge cancel until /merge.
	withdrawn bool
}

// request is a merge request that is still on its way to the forge.
type request struct {
	number int
	head   string
	until  time.Time
}

// world simulates the forge, the runs and the replicated state. While chaos is set, users
// act between any two calls, calls fail before or after their effect, and requests arrive late.
type world struct {
	t        *testing.T
	rand     *rand.Rand
	chaos    bool
	auto     bool
	refuse   bool
	conflict bool // the forge's own check blocks every merge
	paused   bool
	parallel int
	stacked  int // merges whose test was speculative
	now      time.Time
	serial   int
	main     []string // the merged commits
	changes  map[int]*change
	rows     map[int]policy.Pull
	runs     map[string]bool // test commit -> finished
	late     []request
}

func newWorld(t *testing.T, seed uint64, pulls int) *world {
	w := &world{
		t: t, rand: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_800_000_000, 0), auto: seed%2 == 0, parallel: int(seed % 5),
		changes: map[int]*change{}, rows: map[int]policy.Pull{}, runs: map[string]bool{},
	}
	for n := 1; n <= pulls; n++ {
		w.changes[n], w.rows[n] = &change{approved: map[string]bool{}, asked: map[string]bool{}}, policy.Pull{Number: n}
		w.push(n, w.rand.IntN(2) == 0)
	}
	return w
}

func (w *world) base() string { return strings.Join(w.main, " ") }

// A commit is the list of its changes. A test commit joins them with "+" and the forge with " ", so only their trees are equal.
func tree(commit string) string {
	return strings.Join(strings.Fields(strings.ReplaceAll(commit, "+", " ")), " ")
}

func fork(n int) bool { return n == 3 }

func (w *world) all() (all []*policy.Pull) {
	for _, n := range slices.Sorted(maps.Keys(w.rows)) {
		all = append(all, new(w.rows[n]))
	}
	return all
}

// prioritize does what state.PrioritizeMerge does.
func (w *world) prioritize(n int, to policy.Priority) {
	p := w.rows[n]
	if !p.State.InQueue() {
		return
	}
	p.Priority = to
	for _, changed := range append(p.Overtake(w.all()), &p) {
		changed.Version++
		if w.rows[changed.Number] = *changed; changed.Overtaken > policy.MaxOvertaken {
			w.t.Fatalf("%d was overtaken %d times", changed.Number, changed.Overtaken)
		}
	}
}

func (w *world) push(n int, clashes bool) {
	if c := w.changes[n]; !c.merged {
		w.serial++
		c.head = fmt.Sprintf("c%d%s", w.serial, map[bool]string{true: "!"}[clashes])
	}
}

func (w *world) approve(n int) {
	c := w.changes[n]
	c.reviews, c.approved[c.head] = append(c.reviews, evaluate.Review{Login: "reviewer", Commit: c.head, Approved: true, Writer: true}), true
}

// command does what state.RequestMerge does.
func (w *world) command(n int, withdraw bool) {
	p := w.rows[n]
	if p.State == "" || p.State.Ended() || p.Head != w.changes[n].head {
		return
	}
	w.changes[n].withdrawn = withdraw
	if p.Version++; withdraw {
		p.Withdrawn = maintainer
	} else if p.RequestedBy, p.Withdrawn, w.changes[n].asked[p.Head] = maintainer, (ci.Actor{}), true; p.State == policy.PullRemoved {
		p.State, p.Message, p.Test = policy.PullWaiting, "", policy.Test{}
	}
	w.rows[n] = p
}

func (w *world) finishRuns() {
	for commit := range w.runs {
		w.runs[commit] = true
	}
}

// disturb lets a user or the network act, and reports whether the current call fails.
func (w *world) disturb() bool {
	if !w.chaos {
		return false
	}
	w.now = w.now.Add(time.Duration(w.rand.IntN(2000)) * time.Millisecond)
	switch n := 1 + w.rand.IntN(len(w.changes)); w.rand.IntN(40) {
	case 0:
		w.push(n, w.rand.IntN(2) == 0)
	case 1, 2, 3, 4:
		w.approve(n)
	case 5, 6, 7, 8:
		w.command(n, false)
	case 9:
		w.command(n, true)
	case 10:
		w.changes[n].reviews = append(w.changes[n].reviews, evaluate.Review{Login: "reviewer", Writer: true})
	case 11, 12, 13, 14, 15, 16, 17, 18:
		for _, commit := range slices.Sorted(maps.Keys(w.runs)) {
			w.runs[commit] = w.runs[commit] || w.rand.IntN(2) == 0
		}
	case 20:
		w.prioritize(n, []policy.Priority{policy.PriorityHigh, policy.PriorityUrgent}[w.rand.IntN(2)])
	case 21:
		w.paused = w.rand.IntN(4) == 0
	case 22:
		w.conflict = w.rand.IntN(8) == 0
	case 19:
		if len(w.late) > 0 {
			if r := w.late[0]; w.now.Before(r.until) {
				_ = w.land(r.number, r.head)
			}
			w.late = w.late[1:]
		}
	}
	return w.rand.IntN(12) == 0
}

// land merges on the forge, and checks everything that must hold for a merge.
func (w *world) land(n int, head string) error {
	c := w.changes[n]
	if c.merged || c.head != head || w.refuse || w.conflict {
		return errRefused
	}
	tested := tree(w.base() + "+" + head)
	switch {
	case !c.approved[head]:
		w.t.Fatalf("merged %s without an approval", head)
	case !w.auto && !c.asked[head]:
		w.t.Fatalf("merged %s without a request", head)
	case !w.runs[tested]:
		w.t.Fatalf("merged %s into %q without a finished test of the two", head, w.base())
	case strings.Count(tested, "!") > 1:
		w.t.Fatalf("merged %s although its test failed", tested)
	case w.rows[n].State != policy.PullMerging:
		w.t.Fatalf("merged %s in state %s", head, w.rows[n].State)
	}
	w.stacked += min(len(w.rows[n].Test.Ahead), 1)
	c.merged, w.main = true, append(w.main, head)
	return nil
}

func (w *world) Observe(_ context.Context, p policy.Pull) (sequence.Facts, error) {
	c := w.changes[p.Number]
	f := sequence.Facts{Head: c.head, Base: "main", Open: !c.merged, Merged: c.merged, AutoMerge: w.auto}
	if w.disturb() { // the facts come from separate requests
		return f, errLost
	}
	all := w.all()
	f.BaseCommit = w.base()
	w.disturb()
	f.Verdict = evaluate.EvaluateReview(policies, evaluate.PullRequest{Head: f.Head, Author: "author", Reviews: c.reviews})
	f.Ahead, f.Parallel, f.Paused, f.Fork = p.Ahead(all), w.parallel, w.paused, fork(p.Number)
	f.Reproduced = p.Position(all) == 1 && p.Test.Started && len(p.Test.Ahead) > 0 && tree(p.Test.BaseCommit) == tree(f.BaseCommit)
	f.Now, f.Turn, f.Unmergeable = w.now, p.Position(all) == 1, w.conflict
	if f.Passed = p.Test.Started && w.runs[tree(p.Test.Commit)]; f.Passed && strings.Count(p.Test.Commit, "!") > 1 {
		f.Passed, f.Failure = false, "the test failed"
	}
	return f, nil
}

func (w *world) Save(_ context.Context, _, next policy.Pull) (policy.Pull, error) {
	if w.disturb() || w.rows[next.Number].Version != next.Version {
		return next, errLost
	}
	for n, other := range w.rows {
		serial := !other.Test.Parallel && !next.Test.Parallel
		if n != next.Number && other.State.Active() && next.State.Active() && (serial || other.State == policy.PullMerging && next.State == other.State) {
			return next, errLost // as state.PutPull refuses it
		}
	}
	requestsMerge := next.Unsettled.After(w.rows[next.Number].Unsettled)
	if requestsMerge && w.paused && next.Priority != policy.PriorityUrgent {
		return next, errLost
	}
	if requestsMerge && w.changes[next.Number].withdrawn {
		w.t.Fatalf("the merge of %s was requested after its withdrawal", next.Head)
	}
	if next.Failed() && w.rows[next.Number].State != policy.PullRemoved && strings.Contains(next.Message, "the test failed") && strings.Count(w.base()+next.Head, "!") < 2 {
		w.t.Fatalf("%s was blamed for a failure of %s with main at %q", next.Head, next.Test.Commit, w.base())
	}
	if w.rows[next.Number].State == policy.PullMerged {
		w.t.Fatalf("%d was changed after its merge", next.Number)
	}
	next.Version++
	if w.rows[next.Number] = next; w.disturb() { // the leader dies after the commit
		return next, errLost
	}
	return next, nil
}

func (w *world) StartTests(_ context.Context, p policy.Pull) (string, []policy.TestRun, error) {
	commit := p.Test.BaseCommit + "+" + p.Head
	if len(p.Test.Ahead) >= max(w.parallel, 1) || !fork(p.Number) && slices.ContainsFunc(p.Test.Ahead, fork) {
		w.t.Fatalf("%d is tested behind %v with a limit of %d", p.Number, p.Test.Ahead, w.parallel)
	}
	if _, started := w.runs[tree(commit)]; !started {
		w.runs[tree(commit)] = false
	}
	if w.disturb() {
		return "", nil, errLost
	}
	return commit, nil, nil
}

func (w *world) Merge(_ context.Context, p policy.Pull) error {
	if !p.Verdict.Open() {
		w.t.Fatalf("a merge request for %s with %s", p.Head, p.Verdict.Summary())
	}
	if w.chaos && w.rand.IntN(3) == 0 { // an approval races a push
		w.push(p.Number, false)
	}
	if w.disturb() || w.chaos && w.rand.IntN(2) == 0 {
		w.late = append(w.late, request{p.Number, p.Head, p.Unsettled})
		return errLost
	}
	if err := w.land(p.Number, p.Head); err != nil || !w.disturb() {
		return err
	}
	return errLost
}

func (*world) Temporary(err error) bool { return errors.Is(err, errLost) }

// advance starts from the stored row, as a new leader does.
func (w *world) advance(n int) policy.Pull {
	_, _ = sequence.Advance(w.t.Context(), w, w.rows[n]) // failures are part of the simulation
	return w.rows[n]
}

//test:norace // slow, and without goroutines
func TestQueueProperties(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	mergedInChaos, stacked := 0, 0
	for seed := range uint64(400) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w := newWorld(t, seed, 5)
			numbers := slices.Sorted(maps.Keys(w.changes))
			w.chaos = true
			for range 300 {
				w.advance(numbers[w.rand.IntN(len(numbers))])
			}
			mergedInChaos, stacked = mergedInChaos+len(w.main), stacked+w.stacked

			// Without faults, everything that can merge does.
			w.chaos, w.paused, w.conflict, w.late, w.now = false, false, false, nil, w.now.Add(sequence.Settle)
			for _, n := range numbers {
				w.approve(n)
				w.advance(n)
				w.command(n, false)
			}
			for range 4 * len(numbers) {
				for _, n := range numbers {
					w.advance(n)
				}
				w.finishRuns()
			}
			for _, n := range numbers {
				c, p := w.changes[n], w.rows[n]
				clashes := !c.merged && strings.Count(w.base()+c.head, "!") > 1
				if !(c.merged && p.State == policy.PullMerged && p.Message == "" || clashes && p.State == policy.PullRemoved) {
					t.Errorf("%s ends as %s (%s) with main at %q", c.head, p.State, p.Message, w.base())
				}
			}
		})
	}
	if mergedInChaos < 300 || stacked < 30 {
		t.Errorf("only %d merges happened under faults, %d after a speculative test, so the simulation shows little", mergedInChaos, stacked)
	}
}

// ready returns a world with auto-merge and one approved pull request under test.
func ready(t *testing.T) *world {
	w := newWorld(t, 0, 1)
	w.approve(1)
	if p := w.advance(1); p.State != policy.PullTesting {
		t.Fatalf("the pull request is %s", p.State)
	}
	return w
}

func TestPushVoidsApprovalAndRequest(t *testing.T) {
	t.Parallel()
	w := ready(t)
	w.command(1, false)
	w.auto = false
	w.finishRuns()
	w.push(1, false)
	if p := w.advance(1); p.State != policy.PullWaiting || !strings.Contains(p.Verdict.Summary(), "approved an earlier commit") {
		t.Errorf("after a push: %s, %s", p.State, p.Verdict.Summary())
	}
	w.approve(1)
	if p := w.advance(1); p.State != policy.PullWaiting || !p.Verdict.Open() {
		t.Errorf("the old request queued the new commit: %s", p.State)
	}
}

func TestWithdrawalSurvivesReopening(t *testing.T) {
	t.Parallel()
	w := ready(t)
	w.command(1, true)
	p := w.rows[1]
	open := sequence.Facts{Head: p.Head, Base: p.Base, Open: true, Verdict: p.Verdict, AutoMerge: true}
	for range 2 {
		p, _ = sequence.Next(p, sequence.Facts{Head: p.Head, Base: p.Base})
		p, _ = sequence.Next(p, open)
		if p.State != policy.PullRemoved || p.Message != "withdrawn by "+maintainer.String() {
			t.Fatalf("after reopening: %s: %s", p.State, p.Message)
		}
	}
}

func TestMovedBaseIsTestedAgain(t *testing.T) {
	t.Parallel()
	w := ready(t)
	w.finishRuns()
	w.main = append(w.main, "direct")
	if p := w.advance(1); p.State != policy.PullTesting || p.Test.BaseCommit != "direct" {
		t.Errorf("after a direct push: %s against %q", p.State, p.Test.BaseCommit)
	}
}

func TestForgeConflictWaitsOutsideTheQueue(t *testing.T) {
	t.Parallel()
	w := ready(t)
	w.finishRuns()
	w.conflict = true
	for _, want := range []policy.PullState{policy.PullMerging, policy.PullMerging, policy.PullWaiting, policy.PullWaiting} {
		if p := w.advance(1); p.State != want || want == policy.PullWaiting && !strings.Contains(p.Message, "finds a conflict") {
			t.Fatalf("the pull request is %s, want %s: %s", p.State, want, p.Message)
		}
		w.now = w.now.Add(20 * time.Second)
	}
	w.conflict = false // the check was only slow
	if p := w.advance(1); p.State != policy.PullMerged {
		t.Errorf("after the check: %s: %s", p.State, p.Message)
	}
}

func TestQueueIsReleased(t *testing.T) {
	t.Parallel()
	for want, hold := range map[string]func(*world){
		"did not finish":    func(w *world) { w.now = w.now.Add(6 * time.Hour) },
		"withdrawn by":      func(w *world) { w.command(1, true) },
		"refused the merge": func(w *world) { w.finishRuns(); w.refuse = true; w.advance(1); w.now = w.now.Add(2 * time.Minute) },
	} {
		w := ready(t)
		hold(w)
		w.advance(1)
		if p := w.advance(1); p.State != policy.PullRemoved || !strings.Contains(p.Message, want) {
			t.Errorf("%s: the pull request is %s: %s", want, p.State, p.Message)
		}
	}
}
