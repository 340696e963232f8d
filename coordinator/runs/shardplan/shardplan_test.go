package shardplan

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// trial is one run of TestEveryTestRunsExactlyOnce.
type trial struct {
	*bed
	rng    *rand.Rand
	run    ci.RunID
	shards int
	lists  []testsplit.Request // by combination
	live   map[int]state.AttemptRef
	shares map[int][]string // what each step was first told
}

// attempt returns the live attempt of a step, which it starts if necessary.
func (x *trial) attempt(i int) state.AttemptRef {
	_, running := x.live[i]
	if !running {
		x.live[i] = x.start(x.run, i)
	}
	return x.live[i]
}

// ask requests the share of a step from a new coordinator, and repeats that as an agent does.
func (x *trial) ask(i int, cfg Config) {
	req := x.lists[i/x.shards]
	a, err := New(cfg).Split(x.Context(), x.attempt(i), req)
	for err != nil && mayPass(err) {
		x.proposer.SetFault(nil)
		a, err = New(x.config()).Split(x.Context(), x.attempt(i), req)
	}
	x.check(err)
	var share []string
	for k, name := range req.Tests {
		if a.Shards[k] == a.Index {
			share = append(share, name)
		}
	}
	first, asked := x.shares[i]
	if asked && !slices.Equal(first, share) {
		x.Fatalf("step %d was told %v, and later %v", i, first, share)
	}
	if len(share) == 0 && len(req.Tests) >= x.shards {
		x.Fatalf("step %d has none of %d tests", i, len(req.Tests))
	}
	x.shares[i] = share
}

// askWithFaults makes the step compute another plan than its siblings would.
func (x *trial) askWithFaults(i int) {
	x.attempt(i)
	cfg := x.config()
	switch x.rng.IntN(5) {
	case 0:
		x.bucket.Down(true)
		defer x.bucket.Down(false)
	case 1:
		x.proposer.SetFault(statetest.LoseFirst(1, "step.split"))
	case 2: // the plan is stored, but the answer is lost
		x.proposer.SetFault(func(context.Context, []state.Command) (before, after error) { return statetest.Lost(false, true) })
	case 3: // a sibling, without history, stores its plan while this one reads reports
		sibling, read := x.rng.IntN(x.shards)+i/x.shards*x.shards, cfg.Read
		cfg.Read = func(ctx context.Context, runs []*ci.Run) ([]*results.Report, error) {
			x.bucket.Down(true)
			x.ask(sibling, x.config())
			x.bucket.Down(false)
			return read(ctx, runs)
		}
	}
	x.ask(i, cfg)
	x.proposer.SetFault(nil)
}

// fail ends a step with a partial report, and retries it automatically or by hand.
func (x *trial) fail(i int) {
	share := x.shares[i]
	x.finish(x.live[i], ci.AttemptFailed, x.cases(share[:x.rng.IntN(len(share)+1)]))
	if x.rng.IntN(2) == 0 {
		s := x.view().Run(x.run).Steps[i]
		x.must(&state.EndStep{Run: x.run, Step: s.ID, Generation: s.Generation, State: ci.StepFailed, Result: x.live[i].Attempt})
		x.must(&state.RetryRun{Run: x.run, Mode: state.RetrySteps, Steps: []string{s.ID}})
	}
	delete(x.live, i)
}

func (x *trial) cases(names []string) (text string) {
	for _, name := range names {
		text += passed(name, x.rng.ExpFloat64()*float64(x.rng.IntN(3)))
	}
	return text
}

// restart replaces the state by its snapshot.
func (x *trial) restart() {
	var snapshot bytes.Buffer
	x.check(x.proposer.Store.Snapshot().Persist(&snapshot))
	x.check(x.proposer.Store.Restore(&snapshot))
}

func TestEveryTestRunsExactlyOnce(t *testing.T) {
	t.Parallel()
	b, rng := newBed(t), rand.New(rand.NewPCG(testkit.Seed(t), 0))
	timed := 0
	for round := range 12 {
		x := &trial{bed: b, rng: rng, shards: 2 + rng.IntN(5), live: map[int]state.AttemptRef{}, shares: map[int][]string{}}
		keys := fmt.Sprintf("shards: %d, matrix: [a, b]", x.shards)
		x.run = b.submit(keys, ci.Run{})
		for range 2 {
			names := []string{"always"}
			for _, n := range rng.Perm(20 + round)[:rng.IntN(20)] { // tests come and go
				names = append(names, fmt.Sprint("test ", n))
			}
			x.lists = append(x.lists, request(names...))
		}
		steps := 2 * x.shards
		for range 2 * steps {
			i := rng.IntN(steps)
			x.askWithFaults(i)
			switch rng.IntN(12) {
			case 0, 1, 2, 3:
				x.fail(i)
			case 4: // another run changes the durations
				b.record(keys, ci.Run{}, x.cases(x.lists[0].Tests))
			case 5:
				x.restart()
			}
		}
		for combination, list := range x.lists {
			var ran []string
			for i := combination * x.shards; i < (combination+1)*x.shards; i++ {
				x.ask(i, b.config())
				b.finish(x.live[i], ci.AttemptSucceeded, x.cases(x.shares[i]))
				ran = append(ran, x.shares[i]...)
			}
			slices.Sort(ran)
			if !slices.Equal(ran, list.Tests) {
				t.Fatalf("round %d: the shards ran %v of %v", round, ran, list.Tests)
			}
		}
		split, _ := state.SplitOf(b.view().Run(x.run), "test-a-0")
		timed += split.Timed
	}
	if timed == 0 {
		t.Error("no plan used a duration")
	}
}

func TestHistory(t *testing.T) {
	t.Parallel()
	const two = "shards: 2"
	protected := ci.Run{Trust: ci.TrustProtected}
	fork := func(number int) ci.Run {
		return ci.Run{Trust: ci.TrustUntrusted, Source: ci.Source{Ref: ci.PullRef(number)}}
	}
	for name, tt := range map[string]struct {
		earlier func(b *bed)
		keys    string
		run     ci.Run
		want    int64 // the milliseconds of the only test, or 0 if it has no duration
		note    string
	}{
		"none":                     {earlier: func(*bed) {}, note: "no earlier run"},
		"before it had shards":     {earlier: func(b *bed) { b.record("name: n", ci.Run{}, passed("a", 7)) }, want: 7000},
		"another shard count":      {earlier: func(b *bed) { b.record("shards: 5", ci.Run{}, passed("a", 7)) }, want: 7000},
		"another tenant":           {earlier: func(b *bed) { b.record(two, ci.Run{Tenant: "other"}, passed("a", 7)) }},
		"another repository":       {earlier: func(b *bed) { b.record(two, ci.Run{Source: ci.Source{Repo: "https://git.test/x"}}, passed("a", 7)) }},
		"a branch for main":        {earlier: func(b *bed) { b.record(two, ci.Run{}, passed("a", 7)) }, run: protected},
		"main for a fork":          {earlier: func(b *bed) { b.record(two, protected, passed("a", 7)) }, run: fork(1), want: 7000},
		"a fork for a branch":      {earlier: func(b *bed) { b.record(two, fork(1), passed("a", 7)) }},
		"a fork for another":       {earlier: func(b *bed) { b.record(two, fork(1), passed("a", 7)) }, run: fork(2)},
		"a fork for itself":        {earlier: func(b *bed) { b.record(two, fork(1), passed("a", 7)) }, run: fork(1), want: 7000},
		"other names":              {earlier: func(b *bed) { b.record(two, ci.Run{}, passed("b", 7)) }, note: `and name "b"`},
		"an unmasked report":       {earlier: func(b *bed) { b.record(two+", secrets: [key]", ci.Run{}, passed("a", 7)) }, note: "no earlier run"},
		"a test that never passed": {earlier: func(b *bed) { b.record(two, ci.Run{}, failed("a", 7)) }, want: 7000},
		"a failure after a pass": {earlier: func(b *bed) {
			b.record(two, ci.Run{}, passed("a", 7))
			b.record(two, ci.Run{}, failed("a", 600))
		}, want: 7000},
		"an outlier, and an old duration": {earlier: func(b *bed) {
			for _, seconds := range []float64{1, 1, 6, 7, 90} {
				b.record(two, ci.Run{}, passed("a", seconds))
			}
		}, want: 7000},
		"a retried shard counts once": {earlier: func(b *bed) {
			run := b.submit(two, ci.Run{})
			b.finish(b.start(run, 0), ci.AttemptFailed, passed("a", 2))
			b.finish(b.start(run, 0), ci.AttemptSucceeded, passed("a", 7))
		}, want: 7000},
		"runs that did not execute or ended early": {earlier: func(b *bed) {
			b.record(two, ci.Run{}, passed("a", 7))
			for range maxHistory {
				b.submit(two, ci.Run{})
			}
			for range maxSamples {
				b.record(two, ci.Run{}, passed("b", 1))
			}
		}, want: 7000},
		"its own combination": {earlier: func(b *bed) {
			b.record(two+", matrix: [x]", ci.Run{}, passed("a", 7))
			b.record(two+", matrix: [y]", ci.Run{}, passed("a", 1))
		}, keys: ", matrix: [x]", want: 7000},
		"a new combination": {earlier: func(b *bed) { b.record(two+", matrix: [y]", ci.Run{}, passed("a", 7)) }, keys: ", matrix: [x]", want: 7000},
		"an unavailable bucket": {earlier: func(b *bed) {
			b.record(two, ci.Run{}, passed("a", 7))
			b.bucket.Down(true)
		}, note: "could not be read"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			tt.earlier(b)
			a := b.split(two+tt.keys, tt.run, "a")
			got := slices.Max(append(a.Millis, 0))
			if got != tt.want || !strings.Contains(a.Note, tt.note) {
				t.Errorf("got %d ms and the note %q, want %d and %q", got, a.Note, tt.want, tt.note)
			}
		})
	}
}

func TestNamesMatchReports(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		// The report has 7 seconds for the first name and 1 for the second.
		names [2]string
		cases string
	}{
		"pytest files": {
			[2]string{"tests/test_a.py", "tests/test_ab.py"},
			`<testcase classname="tests.test_a.TestX" name="test_x" time="3"/><testcase classname="tests.test_a" name="test_y" time="4"/>
			<testcase classname="tests.test_ab" name="test_a" time="1"/>`,
		},
		"pytest IDs": {
			[2]string{"tests/test_a.py::TestX::test_x[a b-1.5]", "tests/test_a.py::TestX::test_x"},
			`<testcase classname="tests.test_a.TestX" name="test_x[a b-1.5]" time="7"/><testcase classname="tests.test_a.TestX" name="test_x" time="1"/>`,
		},
		"Go packages with subtests": {
			[2]string{"example.com/m/cart", "example.com/m/cart/tax"},
			`<testcase classname="example.com/m/cart" name="TestA/one/deep" time="5"/><testcase classname="example.com/m/cart" name="TestA" time="7"/>
			<testcase classname="example.com/m/cart/tax" name="TestA" time="1"/>`,
		},
		"Go directories": {
			[2]string{"cart", "cart/tax"},
			`<testcase classname="example.com/m/cart" name="TestA" time="7"/><testcase classname="example.com/m/cart/tax" name="TestA" time="1"/>`,
		},
		"Go tests with parallel subtests": {
			[2]string{"TestA", "TestAB"},
			`<testcase classname="m" name="TestA/one" time="7"/><testcase classname="m" name="TestA" time="0"/><testcase classname="m" name="TestAB" time="1"/>`,
		},
		"Java files with nested classes": {
			[2]string{"src/test/java/shop/CartTest.java", "src/test/java/stock/CartTest.java"},
			`<testcase classname="shop.CartTest$Empty" name="a()" time="7"/><testcase classname="stock.CartTest" name="a()" time="1"/>`,
		},
		"simple class names": {
			[2]string{"CartTest", "TaxTest"},
			`<testcase classname="shop.CartTest" name="a" time="7"/><testcase classname="shop.TaxTest" name="a" time="1"/>`,
		},
		"RSpec, and an absolute path": {
			[2]string{"spec/my cart_spec.rb", "spec/tax_spec.rb"},
			`<testcase classname="x" file="./spec/my cart_spec.rb" name="a" time="7"/><testcase file="/app/spec/tax_spec.rb" name="a" time="1"/>`,
		},
		"Playwright projects": {
			[2]string{"e2e/cart.spec.ts", "e2e/tax.spec.ts"},
			`<testsuite name="cart.spec.ts" hostname="firefox"><testcase classname="cart.spec.ts" name="a" time="3"/></testsuite>
			<testsuite name="cart.spec.ts" hostname="webkit"><testcase classname="cart.spec.ts" name="a" time="4"/></testsuite>
			<testsuite name="tax.spec.ts"><testcase classname="tax.spec.ts" name="a" time="1"/></testsuite>`,
		},
		"Cypress": {
			[2]string{"cypress/cart.cy.ts", "cypress/tax.cy.ts"},
			`<testsuite name="Root Suite" file="cypress/cart.cy.ts"/><testsuite name="Cart"><testcase classname="a" name="Cart a" time="7"/></testsuite>
			<testsuite name="Root Suite" file="cypress/tax.cy.ts"/><testsuite name="Tax"><testcase classname="a" name="Tax a" time="1"/></testsuite>`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBed(t)
			b.record("shards: 2", ci.Run{}, tt.cases)
			a := b.split("shards: 2", ci.Run{}, tt.names[:]...)
			first := a.Shards[slices.Index(request(tt.names[:]...).Tests, tt.names[0])]
			if a.Timed != 2 || a.Millis[first] != 7000 || a.Millis[1-first] != 1000 {
				t.Errorf("got %+v", a)
			}
		})
	}
}

func TestHandler(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.submit("shards: 2", ci.Run{})
	first, second := b.start(run, 0), b.start(run, 1)
	_, handler := New(b.config()).Handler()
	post := func(agent string, ref state.AttemptRef, body string) (int, testsplit.Answer) {
		req, res := httptest.NewRequest(http.MethodPost, testsplit.Path, strings.NewReader(body)), httptest.NewRecorder()
		req.Header.Set("Agent", agent)
		req.Header.Set(testsplit.HeaderAttempt, string(ref.Attempt))
		handler.ServeHTTP(res, req)
		var a testsplit.Answer
		if res.Code == http.StatusOK {
			b.check(json.Unmarshal(res.Body.Bytes(), &a))
		}
		return res.Code, a
	}
	const list = `{"tests": ["a", "b"]}`
	b.proposer.SetFault(statetest.LoseFirst(1, "step.split"))
	if code, a := post("agent", first, list); code != http.StatusServiceUnavailable {
		t.Errorf("without a stored plan: %d, %+v", code, a)
	}
	if _, a := post("agent", first, list); !slices.Equal(a.Shards, []int{0, 1}) {
		t.Errorf("got %+v", a)
	}
	for name, tt := range map[string]struct{ agent, body, want string }{
		"a longer list": {"agent", `{"tests": ["a", "b", "c"]}`, "has 3 tests, but the plan is for the 2 that test-0 listed"},
		"an empty list": {"agent", `{"tests": []}`, "has 0 tests"},
		"other names":   {"agent", `{"tests": ["a", "c"]}`, "has other names"},
		"a duplicate":   {"agent", `{"tests": ["a", "a"]}`, "entry 2"},
		"no JSON":       {"agent", "a", "cannot read the list"},
		"another agent": {"stranger", list, "does not run on agent"},
	} {
		_, a := post(tt.agent, second, tt.body)
		if !strings.Contains(a.Error, tt.want) || a.Shards != nil {
			t.Errorf("%s: got %+v, want %q", name, a, tt.want)
		}
	}
	_, a := post("agent", b.start(b.submit("name: n", ci.Run{}), 0), list)
	if a.Count != 1 || !slices.Equal(a.Shards, []int{0, 0}) {
		t.Errorf("without shards: %+v", a)
	}
}
