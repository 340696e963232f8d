package archive

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestMain(m *testing.M) { needs.NoLeaks(m) }

// fill gives every field below v a value of its own, so that one which a record
// does not keep is seen.
func fill(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), n)
		fill(v.Index(1), n)
	case reflect.Map:
		key, val := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, n)
		fill(val, n)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, val)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(1_700_000_000, int64(*n)).UTC()))
			return
		}
		for i := range v.NumField() {
			fill(v.Field(i), n)
		}
	case reflect.String:
		v.SetString(fmt.Sprintf("<%d> \u2028 é", *n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float32, reflect.Float64:
		v.SetFloat(1 / float64(*n+1))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uint:
		v.SetUint(uint64(*n % 250))
	default:
		v.SetInt(int64(*n % 120))
	}
}

func secret() []byte { return []byte("secret") }

// Who can write to the bucket cannot make a coordinator run what they wrote.
func TestForgedRecordIsRefused(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	a := New(bucket, "s3://b/p/c1", secret)
	forger := New(bucket, "s3://b/p/c1", func() []byte { return []byte("guess") })
	r := &ci.Run{ID: ci.RunID(id.New()), Tenant: "t", Workflow: &ci.Workflow{Name: "w"}}
	if err := forger.put(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Run(t.Context(), "t", r.ID); err == nil || !strings.Contains(err.Error(), "no coordinator of this cluster") {
		t.Errorf("got %v", err)
	}
}

// bed is a state whose log applies at once, and the keeper of it.
type bed struct {
	*statetest.Proposer
	t      *testing.T
	s      *state.Store
	bucket *objectstoretest.Fake
	k      Keeper
	wall   time.Time
	hash   string // of a workflow with the step s
}

func newBed(t *testing.T) *bed {
	b := &bed{t: t, s: state.New(), bucket: objectstoretest.Memory(), wall: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	b.Proposer = &statetest.Proposer{Store: b.s, Stamp: func(index uint64) state.Stamp {
		return state.Stamp{Wall: b.wall, Cluster: ci.ClusterTime(index) * ci.ClusterTime(time.Second)}
	}}
	b.k = Keeper{
		Archive: New(b.bucket, "s3://b/p/c1", secret), Source: b.s, Proposer: b, Log: slog.New(slog.DiscardHandler),
		Policy: Policy{Runs: time.Hour, MaxRuns: 1 << 20, MaxBytes: 1 << 30, MaxIdle: 1 << 30, Audit: time.Hour, MaxAudit: 1 << 20},
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{{ID: "s", Run: "true"}}})
	if err != nil {
		t.Fatal(err)
	}
	b.do(&state.InitCluster{ID: "c1", Seed: []byte("s")}, &state.CreateTenant{Tenant: ci.Tenant{ID: "a"}}, &state.CreateTenant{Tenant: ci.Tenant{ID: "b"}}, &parts[0])
	b.hash = hash
	return b
}

func (b *bed) apply(cmds ...state.Command) []error { return b.ProposeAll(b.t.Context(), cmds) }

func (b *bed) do(ops ...state.Op) {
	b.t.Helper()
	for _, op := range ops {
		if err := b.apply(state.Command{Actor: ci.System, Op: op})[0]; err != nil {
			b.t.Fatalf("%s: %v", op.Name(), err)
		}
	}
}

// made is the id of a run that was made at a moment.
func made(at time.Time, n int) ci.RunID {
	return ci.RunID(id.Moment(at) + fmt.Sprintf("%016d", n))
}

// run makes a run, at the bed's time, which is over at once if it shall be.
func (b *bed) run(t ci.TenantID, n int, over bool) ci.RunID {
	b.t.Helper()
	run := made(b.wall, n)
	b.do(&state.CreateRun{Run: ci.Run{ID: run, Tenant: t, WorkflowHash: b.hash}})
	if over {
		b.do(&state.EndStep{Run: run, Step: "s", Generation: 1, State: ci.StepSkipped}, &state.SetRun{Run: run, State: ci.RunPassed})
	}
	return run
}

// drain lets the keeper do all that is due.
func (b *bed) drain() {
	b.t.Helper()
	for more := true; more; {
		var err error
		if more, err = b.k.pass(b.t.Context()); err != nil {
			b.t.Fatal(err)
		}
	}
}

// TestIdleWorkflowsAreBounded: large workflows whose runs have left count for no tenant.
func TestIdleWorkflowsAreBounded(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	b.k.Policy.MaxIdle = 1 << 20
	env := map[string]string{"E": strings.Repeat("x", 1000)}
	var hashes []string
	for i := range 10 {
		w := &ci.Workflow{Name: fmt.Sprint("w", i)}
		for s := range 120 {
			w.Steps = append(w.Steps, ci.Step{ID: fmt.Sprint("s", s), Env: env})
		}
		hash, parts, err := state.PackWorkflow(w)
		if err != nil {
			t.Fatal(err)
		}
		for p := range parts {
			b.do(&parts[p])
		}
		hashes = append(hashes, hash)
	}
	b.drain()
	v := b.s.View()
	if v.Workflow(hashes[0]) != nil || v.Workflow(hashes[9]) == nil || len(v.IdleWorkflows(b.k.Policy.MaxIdle)) > 0 {
		t.Error("the oldest are still here, or the newest is not")
	}
}

func TestRecordKeepsEveryField(t *testing.T) {
	t.Parallel()
	a := New(objectstoretest.Memory(), "s3://b/p/c1", secret)
	want, n := new(ci.Run), 0
	fill(reflect.ValueOf(want).Elem(), &n)
	want.ID, want.Tenant = ci.RunID(id.New()), "t"
	// Only triggers and tries read these, from the file. The state does not hold them either.
	want.Workflow.Actions.ReleaseTypes = nil
	want.Workflow.Actions.MergeGroup = nil
	for _, file := range want.Workflow.Actions.Files {
		for i := range file.Jobs {
			file.Jobs[i].NoDeployment = false
		}
	}
	if err := a.put(t.Context(), want); err != nil {
		t.Fatal(err)
	}
	got, err := a.Run(t.Context(), "t", want.ID)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	if _, err := a.Run(t.Context(), "other", want.ID); ci.KindOf(err) != ci.NotFound {
		t.Errorf("of another tenant: %v", err)
	}
}

func BenchmarkReadRecord(b *testing.B) {
	a := New(objectstoretest.Memory(), "s3://b/p/c1", secret)
	r, n := new(ci.Run), 0
	fill(reflect.ValueOf(r).Elem(), &n)
	r.ID = ci.RunID(id.New())
	if err := a.put(b.Context(), r); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := a.Run(b.Context(), r.Tenant, r.ID); err != nil {
			b.Fatal(err)
		}
	}
}

// A search that finds nothing ends in time, and says from where to go on.
func TestSearchEndsInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBed(t)
		b.k.Policy.MaxRuns = 0
		for n := range 1000 {
			b.run("a", n, true)
		}
		b.drain()
		span, _ := b.s.View().Archived("a")
		looked := 0
		q := Query{Tenants: map[ci.TenantID]state.Span{"a": span}, Limit: 20, Want: func(*ci.Run) bool {
			looked++
			time.Sleep(10 * time.Millisecond) // within the bubble
			return false
		}}
		calls := 0
		for rest := ci.RunID("-"); rest != ""; calls++ {
			var err error
			if _, rest, err = b.k.Archive.Runs(t.Context(), q); err != nil {
				t.Fatal(err)
			}
			q.Before = rest
		}
		if looked != 1000 || calls < 3 || calls > 6 {
			t.Errorf("%d calls looked at %d runs", calls, looked)
		}
	})
}

// listed counts what a bucket has listed.
type listed struct {
	*objectstoretest.Fake
	objects int
}

func (l *listed) List(ctx context.Context, prefix, after string) ([]objectstore.Object, error) {
	page, err := l.Fake.List(ctx, prefix, after)
	l.objects += len(page)
	return page, err
}

// The newest runs of a tenant that had many, then none for long, and then one, are found
// without a look at all of them.
func TestNewestBehindAGap(t *testing.T) {
	t.Parallel()
	bucket := &listed{Fake: objectstoretest.Memory()}
	a := New(bucket, "s3://b/p/c1", secret)
	put := func(run ci.RunID) {
		t.Helper()
		if _, err := bucket.Put(t.Context(), a.mark("t", run), strings.NewReader(""), 0, objectstore.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	const many = 30_000
	for n := range many {
		put(made(begin.Add(time.Duration(n)*time.Minute), n))
	}
	last := made(begin.AddDate(1, 0, 0), 0)
	put(last)
	found, err := a.marked(t.Context(), "t", made(begin, 0), last+"~", 20)
	if err != nil || len(found) < 20 || found[0].run != last || found[1].run != made(begin.Add((many-1)*time.Minute), many-1) {
		t.Fatalf("%d runs: %v", len(found), err)
	}
	if bucket.objects > many/2 {
		t.Errorf("%d marks were listed for 20 runs", bucket.objects)
	}
}

func TestPolicy(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	var all []ci.RunID
	for n := range 6 {
		all = append(all, b.run("a", n, n != 1)) // the second never ends
		b.wall = b.wall.Add(time.Hour)
	}
	for name, c := range map[string]struct {
		age time.Duration
		max int
		n   int
		due []int
	}{
		"all young":        {10 * time.Hour, 10, 9, nil},
		"old ones":         {3*time.Hour + time.Minute, 10, 9, []int{0, 2}},
		"too many":         {10 * time.Hour, 3, 9, []int{0, 2}},
		"both":             {3*time.Hour + time.Minute, 2, 9, []int{0, 2, 3}},
		"a batch of them":  {0, 10, 2, []int{0, 2}},
		"nothing but live": {0, 0, 9, []int{0, 2, 3, 4, 5}},
	} {
		var got []int
		for _, r := range (Policy{Runs: c.age, MaxRuns: c.max, MaxBytes: 1 << 30}).runs(b.s.View(), b.wall, c.n) {
			got = append(got, slices.Index(all, r.ID))
		}
		if !slices.Equal(got, c.due) {
			t.Errorf("%s: %v are due, want %v", name, got, c.due)
		}
	}
	b.run("b", 9, true)
	large := Policy{Runs: 10 * time.Hour, MaxRuns: 10, MaxBytes: b.s.View().TenantBytes("a") - 1}
	if due := large.runs(b.s.View(), b.wall, 9); len(due) != 1 || due[0].ID != all[0] {
		t.Errorf("of a tenant that has a little too much %d runs are due", len(due))
	}
}

// Runs leave only once they are in the bucket; a leader that finds another's work
// half done does the rest, and nothing is there twice.
func TestNothingIsLostOnTheWay(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	for n := range 2*batch + 50 {
		b.run("a", n, true)
	}
	live := b.run("a", 999, false)
	b.bucket.Down(true)
	if _, err := b.k.pass(t.Context()); ci.KindOf(err) != ci.Unavailable || b.s.View().Runs() != 2*batch+51 {
		t.Fatalf("without a bucket %d runs are left: %v", b.s.View().Runs(), err)
	}
	b.bucket.Down(false)
	// A leader that was lost between its writes and its command.
	if err := b.k.Archive.put(t.Context(), b.s.View().Run(made(b.wall, 3))); err != nil {
		t.Fatal(err)
	}
	b.drain()
	if v := b.s.View(); v.Runs() != 1 || v.Run(live) == nil {
		t.Errorf("%d runs are left", v.Runs())
	}
	span, _ := b.s.View().Archived("a")
	runs, rest, err := b.k.Archive.Runs(t.Context(), Query{Tenants: map[ci.TenantID]state.Span{"a": span}, Want: func(*ci.Run) bool { return true }, Limit: 1000})
	if err != nil || rest != "" || len(runs) != 2*batch+50 || len(b.bucket.Keys()) != 2*len(runs)+1 {
		t.Errorf("%d runs in %d objects: %v", len(runs), len(b.bucket.Keys()), err)
	}
}

// Runs of two tenants, some within a minute and some months apart, are listed in
// pages like one list.
func TestListsNewestFirst(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	var all []ci.RunID
	for n := range 60 {
		all = append(all, b.run([]ci.TenantID{"a", "b"}[n%2], n, true))
		b.wall = b.wall.Add([]time.Duration{time.Second, 0, time.Minute, 26 * time.Hour, 0, 40 * 24 * time.Hour}[n%6])
	}
	b.k.Policy.MaxRuns = 0
	b.drain()
	slices.Reverse(all)
	v := b.s.View()
	spans := map[ci.TenantID]state.Span{}
	for _, t := range []ci.TenantID{"a", "b"} {
		spans[t], _ = v.Archived(t)
	}
	for _, limit := range []int{1, 7, 60, 100} {
		var got []ci.RunID
		for before := ci.RunID(""); ; before = got[len(got)-1] {
			page, rest, err := b.k.Archive.Runs(t.Context(), Query{Tenants: spans, Before: before, Limit: limit, Want: func(*ci.Run) bool { return true }})
			if err != nil || rest != "" {
				t.Fatal(err, rest)
			}
			for _, r := range page {
				got = append(got, r.ID)
			}
			if len(page) < limit {
				break
			}
		}
		if !slices.Equal(got, all) {
			t.Errorf("pages of %d: %d runs, want %d\n%v", limit, len(got), len(all), got)
		}
	}
	some, _, err := b.k.Archive.Runs(t.Context(), Query{Tenants: spans, Before: all[10], After: all[20], Limit: 50, Want: func(r *ci.Run) bool { return r.Tenant == "a" }})
	if err != nil || len(some) != 5 || some[0].ID >= all[10] || some[4].ID <= all[20] {
		t.Errorf("between two: %d runs, %v", len(some), err)
	}
}

// The audit is one list, also where a snapshot was restored in between.
func TestAuditIsOneList(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	refuse := func(n int, why string) {
		var cmds []state.Command
		for i := range n {
			cmds = append(cmds, state.Command{Op: &state.RecordRefusal{Action: "a", Reason: fmt.Sprintf("%s%d", why, i)}})
		}
		b.apply(cmds...)
	}
	for range 5 {
		refuse(500, "x")
	}
	b.drain()
	here, gone := b.s.View().AuditEntries()
	if gone != 2000 {
		t.Fatalf("%d entries have left, %d are here", gone, here)
	}
	var snapshot strings.Builder
	if err := b.s.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	refuse(1500, "undone")
	b.drain()
	next, _, err := b.s.View().Rebase(strings.NewReader(snapshot.String()), ci.System, state.Stamp{Wall: b.wall})
	if err != nil {
		t.Fatal(err)
	}
	snapshot.Reset()
	if err := next.Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := b.s.Restore(strings.NewReader(snapshot.String())); err != nil {
		t.Fatal(err)
	}
	refuse(1000, "y")
	b.drain()
	v := b.s.View()
	var keys []state.AuditKey
	add := func(k state.AuditKey, e *ci.AuditEntry) bool {
		if n := len(keys); n > 0 && !k.Before(keys[n-1]) {
			t.Fatalf("%v came behind %v", k, keys[n-1])
		}
		if strings.HasPrefix(e.Reason, "undone") {
			t.Fatalf("%v was undone and is told", k)
		}
		keys = append(keys, k)
		return true
	}
	v.AuditDesc(state.AuditKey{}, add)
	if _, err := b.k.Archive.AuditDesc(t.Context(), v.Cluster().Epoch, keys[len(keys)-1], add); err != nil {
		t.Fatal(err)
	}
	if here, gone := v.AuditEntries(); len(keys) != here+int(gone) || gone < 3000 {
		t.Errorf("%d entries were told, %d are here and %d have left", len(keys), here, gone)
	}
}
