package usage

import (
	"maps"
	"slices"

	"github.com/fxamacker/cbor/v2"
)

// The groupings of a query. Each is also a table of a summary.
const (
	ByTenant   = "tenant"
	ByWorkflow = "workflow"
	ByStep     = "step"
	ByAgent    = "agent"
)

// The other tables of a summary. They have a row for each step.
const (
	cachesTable = "caches"
	testsTable  = "tests"
)

var groupings = []string{ByTenant, ByWorkflow, ByStep, ByAgent}

// group returns the key of the row to which k belongs.
func (k Key) group(by string) Key {
	switch by {
	case ByTenant:
		return Key{Tenant: k.Tenant}
	case ByWorkflow:
		return Key{Tenant: k.Tenant, Repo: k.Repo, Workflow: k.Workflow}
	case ByAgent:
		return Key{Agent: k.Agent}
	}
	k.Agent = ""
	return k
}

// summary has the sums of a ledger as tables of encoded rows, so that a query decodes only those that it needs.
type summary map[string][]byte

type table[V any] map[Key]*V

func (t table[V]) at(k Key) *V {
	v := t[k]
	if v == nil {
		v = new(V)
		t[k] = v
	}
	return v
}

type storedRow[V any] struct {
	_     struct{} `cbor:",toarray"`
	Key   Key
	Value V
}

func (t table[V]) encode() (data []byte) {
	for _, k := range slices.SortedFunc(maps.Keys(t), Key.compare) {
		row, _ := cbor.Marshal(&storedRow[V]{Key: k, Value: *t[k]}) // plain data
		data = append(data, row...)
	}
	return data
}

// eachRow calls fn for the rows of an encoded table, or for those of one workflow. The value is valid during the call.
func eachRow[V any](data []byte, workflow string, fn func(Key, *V)) (err error) {
	var row storedRow[V]
	for len(data) > 0 {
		row = storedRow[V]{}
		data, err = decoding().UnmarshalFirst(data, &row)
		if err != nil {
			return err
		}
		if workflow == "" || row.Key.Workflow == workflow {
			fn(row.Key, &row.Value)
		}
	}
	return nil
}

func (l *ledger) summarize() summary {
	s := summary{}
	for _, by := range groupings {
		rows := table[Figures]{}
		for _, a := range l.Attempts {
			rows.at(a.Key.group(by)).count(&a)
		}
		s[by] = rows.encode()
	}
	caches := table[cacheUse]{}
	for _, a := range l.Attempts {
		if a.Outcome == passed && a.Started && a.Hits+a.Misses > 0 {
			caches.at(a.Key.group(ByStep)).count(&a)
		}
	}
	s[cachesTable] = caches.encode()
	tests := table[flakiness]{}
	for _, t := range l.Tests {
		tests.at(t.Key).count(&t)
	}
	s[testsTable] = tests.encode()
	return s
}
