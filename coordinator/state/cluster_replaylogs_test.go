package state

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"reflect"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// generateLogs creates a release's logs. A mixed cluster can be at any level from BaseLevel to the release's, so each has some.
func generateLogs(t *testing.T) (logs []*recordedLog) {
	add := func(name string, level int, play func(*logGenerator)) {
		g := newLogGenerator(t, fmt.Sprintf("%s at %d", name, level), level)
		play(g)
		logs = append(logs, g.record())
	}
	addPlatform := func(name string, level int, play func(*logGenerator, int), entries int) {
		add(name, level, func(g *logGenerator) {
			g.setUpPlatform()
			play(g, entries)
		})
	}
	add("golden", 0, (*logGenerator).playGolden)
	for level := BaseLevel; level <= Level; level++ {
		add("variations", level, (*logGenerator).playVariations)
		add("runs", level, (*logGenerator).playRuns)
		for seed := range 4 {
			addPlatform(fmt.Sprint("platform ", seed), level, (*logGenerator).playPlatform, 1000)
		}
		addPlatform("restored", level, (*logGenerator).playRestore, 500)
		addPlatform("fleet", level, (*logGenerator).playFleet, 1500)
		addPlatform("retries", level, (*logGenerator).playRetries, 1200)
		addPlatform("rotations", level, (*logGenerator).playRotations, 1500)
		addPlatform("handovers", level, (*logGenerator).playHandovers, 2500)
	}
	addPlatform("rising", BaseLevel, (*logGenerator).playRising, 500)
	return logs
}

// playRestore adds about n entries, restores the state into a new cluster, and continues there.
func (g *logGenerator) playRestore(n int) {
	g.playPlatform(n)
	for range 4 { // so that several services have a volume
		g.rollBack(g.store.View())
	}
	g.restoreIntoNewCluster()
	g.transferBeforeReports()
	g.playPlatform(300)
}

// playRising adds about n entries at each level.
func (g *logGenerator) playRising(n int) {
	for level := BaseLevel; level <= Level; level++ {
		g.raise(level)
		g.playPlatform(n)
	}
}

// logGenerator proposes commands as a leader does, to a cluster whose members allow no higher level.
type logGenerator struct {
	*rand.Rand
	t     *testing.T
	log   *recordedLog
	store *Store
	level int
	now   time.Duration
	ids   int
	// skew is how far the leader's wall clock is ahead.
	skew time.Duration
	// ineffective counts the commands that have changed no table, by op and error.
	ineffective map[string]int
}

// newLogGenerator derives its seed from the name.
func newLogGenerator(t *testing.T, name string, level int) *logGenerator {
	return &logGenerator{
		Rand: rand.New(rand.NewChaCha8(sha256.Sum256([]byte(name)))),
		t:    t, log: &recordedLog{Name: name}, store: New(), level: level, ineffective: map[string]int{},
	}
}

// oneOf returns a random element, or the zero value of an empty list.
func oneOf[T any](g *logGenerator, list ...T) (element T) {
	if len(list) > 0 {
		element = list[g.IntN(len(list))]
	}
	return element
}

// oneIn is true once in n calls, on average.
func (g *logGenerator) oneIn(n int) bool { return g.IntN(n) == 0 }

// newID returns IDs in ascending order.
func (g *logGenerator) newID() string {
	g.ids++
	return fmt.Sprintf("id%05d", g.ids)
}

func (g *logGenerator) stamp() Stamp {
	stamp := (&world{now: g.now}).stamp()
	stamp.Wall = stamp.Wall.Add(g.skew)
	stamp.Unsettled = g.skew
	return stamp
}

func (g *logGenerator) encode(commands ...Command) []byte {
	data, err := EncodeEntry(Entry{Stamp: g.stamp(), Commands: commands})
	if err != nil {
		g.t.Fatal(err)
	}
	return data
}

// append adds an entry to the log, and returns its result.
func (g *logGenerator) append(c Command) error {
	data := g.encode(c)
	g.log.Entries = append(g.log.Entries, data)
	return g.store.ApplyEntry(g.store.View().Index()+1, data)[0]
}

var variablePart = regexp.MustCompile(`\S*[\d/"]\S*`)

func (g *logGenerator) propose(op Op) {
	g.proposeCommand(Command{Actor: oneOf(g, user, user, ci.System), Op: op})
}

// proposeCommand appends c if the level allows it. It takes the entry back if it panics, or if it has
// no effect and the log has enough of its kind.
func (g *logGenerator) proposeCommand(c Command) {
	c.Op = WithoutOptional(c.Op, g.level)
	raise, raises := c.Op.(*RaiseLevel)
	if Needs(c.Op) > g.level || (raises && raise.Level > g.level) {
		return
	}
	g.now += time.Second
	before := g.store.View()
	err := g.append(c)
	keep := err == nil || ci.KindOf(err) != ci.Internal
	if len(changedTables(&before.t, &g.store.View().t)) == 0 {
		kind := c.Op.Name() + variablePart.ReplaceAllString(fmt.Sprint(err), "")
		g.ineffective[kind]++
		sampled := g.ineffective[kind] <= 2 || (err != nil && g.oneIn(8))
		keep = keep && sampled
	}
	if !keep {
		g.log.Entries = g.log.Entries[:len(g.log.Entries)-1]
		g.store.replace(before.t.copy())
	}
}

func (g *logGenerator) raise(level int) {
	g.level = level
	err := g.append(Command{Actor: ci.System, Op: &RaiseLevel{Level: level, Version: "v1"}})
	if err != nil {
		g.t.Fatal(err)
	}
}

// passTime sometimes lets enough time pass for rows to expire.
func (g *logGenerator) passTime() {
	if g.oneIn(60) {
		g.now += oneOf(g, time.Minute, 20*time.Minute, 2*time.Hour, 25*time.Hour, 8*24*time.Hour)
	}
}

// record applies the log to a new store, and notes the effects.
func (g *logGenerator) record() *recordedLog {
	r, err := newReplay(g.log.Snapshot)
	if err != nil {
		g.t.Fatal(err)
	}
	for _, data := range g.log.Entries {
		effect, err := r.apply(data)
		if err != nil {
			g.t.Fatal(err)
		}
		g.log.Effects = append(g.log.Effects, effect)
	}
	g.log.Hash = r.store.Hash()
	return g.log
}

// restoreIntoNewCluster starts the log again after a restored snapshot, whose hosts and services are in doubt.
func (g *logGenerator) restoreIntoNewCluster() {
	empty := New()
	empty.Apply(1, Entry{Commands: []Command{{Op: &InitCluster{ID: g.store.View().Cluster().ID, Seed: []byte("new")}}}})
	restored, _, err := empty.View().Rebase(snapshotBytes(g.t, g.store.Snapshot()), user, g.stamp())
	if err != nil {
		g.t.Fatal(err)
	}
	g.log.Snapshot = snapshotBytes(g.t, restored).Bytes()
	g.log.Entries = nil
	err = g.store.Restore(snapshotBytes(g.t, restored))
	if err != nil {
		g.t.Fatal(err)
	}
}

// playGolden copies the golden log, which has an accepted command of each op.
func (g *logGenerator) playGolden() {
	for _, line := range goldenLines(g.t) {
		data, err := hex.DecodeString(line)
		if err != nil {
			g.t.Fatal(err)
		}
		g.log.Entries = append(g.log.Entries, data)
	}
}

// playVariations proposes the golden ops, and between them copies of recent ones with other values.
func (g *logGenerator) playVariations() {
	g.raise(g.level)
	ops := slices.Concat(goldenEntries(g.t)...)
	values := fieldValues{}
	for _, op := range ops {
		eachScalar(reflect.ValueOf(op), "", values.add)
	}
	for i, op := range ops {
		g.propose(op)
		for range 2 {
			g.propose(g.vary(oneOf(g, ops[max(0, i-5):i+1]...), values))
		}
	}
	for range 2 * len(ops) {
		g.passTime()
		g.proposeCommand(Command{Key: oneOf(g, "", "", "", "k1", "k2"), Actor: user, Op: g.vary(oneOf(g, ops...), values)})
	}
}

// fieldValues has the values that occur in ops, by the name and type of their field.
type fieldValues map[string][]reflect.Value

func (f fieldValues) add(field string, v reflect.Value) {
	if !v.IsZero() {
		f[field] = append(f[field], v)
	}
}

// eachScalar visits the strings, integers and booleans in v, except those in maps.
func eachScalar(v reflect.Value, field string, visit func(field string, v reflect.Value)) {
	switch {
	case v.Kind() == reflect.Pointer:
		if !v.IsNil() {
			eachScalar(v.Elem(), field, visit)
		}
	case v.Kind() == reflect.Struct:
		for _, f := range storedFields(v.Type()) {
			eachScalar(v.Field(f.Index[0]), f.Name, visit)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			eachScalar(v.Index(i), field, visit)
		}
	case v.Kind() == reflect.String, v.Kind() == reflect.Bool, v.CanInt():
		visit(field+" "+v.Type().String(), v)
	}
}

// vary returns a copy of op in which about two fields have a value from another op.
func (g *logGenerator) vary(op Op, values fieldValues) Op {
	switch op.(type) {
	case *PutWorkflow, *RestoreRun: // a copy would lose the level of the packed content
		return op
	}
	varied := newOp(op.Name())
	err := decMode.Unmarshal(encoded(op), varied)
	if err != nil {
		g.t.Fatal(err)
	}
	fields := 0
	eachScalar(reflect.ValueOf(varied), "", func(string, reflect.Value) { fields++ })
	eachScalar(reflect.ValueOf(varied), "", func(field string, v reflect.Value) {
		switch {
		case !v.CanSet():
		case field == "ID string" && g.oneIn(3):
			v.SetString(g.newID())
		case g.IntN(fields+1) >= 2:
		case v.Kind() == reflect.Bool:
			v.SetBool(!v.Bool())
		case len(values[field]) > 0:
			v.Set(oneOf(g, values[field]...))
		}
	})
	return varied
}

// playRuns proposes the ops of FuzzApply, which are about runs, agents and nodes.
func (g *logGenerator) playRuns() {
	g.raise(g.level)
	g.propose(&InitCluster{ID: "c1", Seed: []byte("seed")})
	g.propose(&CreateTenant{Tenant: ci.Tenant{ID: "default"}})
	g.propose(&CreateTenant{Tenant: ci.Tenant{ID: "small", MaxQueued: 6}})
	g.propose(&RegisterAgent{Agent: agentOf("a1", 4)})
	hash := g.putWorkflow(&ci.Workflow{Name: "w", Params: []ci.Param{{Name: "p", Type: ci.ParamString}}, Steps: diamond()})
	g.propose(&CreateRun{Run: ci.Run{ID: "r0", Tenant: "default", WorkflowHash: hash}})
	source := &garbage{w: &world{t: g.t, s: g.store}, left: map[ci.RunID]*ci.Run{}}
	for range 800 {
		source.data = make([]byte, 64)
		for i := range source.data {
			source.data[i] = byte(g.Uint32())
		}
		g.passTime()
		g.propose(source.op())
	}
}

func (g *logGenerator) putWorkflow(w *ci.Workflow) (hash string) {
	hash, parts, err := PackWorkflow(w)
	if err != nil {
		g.t.Fatal(err)
	}
	if g.store.View().Workflow(hash) != nil {
		return hash
	}
	for i := range parts {
		g.propose(&parts[i])
	}
	return hash
}
