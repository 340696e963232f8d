package state

import (
	"cmp"
	"slices"
)

// table is an ordered set of rows by key, with secondary indexes. Copies are
// O(1): trees are copied on write. A value, once stored, is never edited; it is
// replaced by another.
//
// Its operations are fields, which bindTable sets to the methods of tableRows. Each package that imports
// this one compiles all methods of the generic types that a View can reach, so table must have none.
type table[K, V any] struct {
	get             func(k K) (V, bool)
	len             func() int
	put             func(k K, v V)
	delete          func(k K)
	scan, reverse   func(fn func(k K, v V) bool)
	ascend, descend func(k K, fn func(k K, v V) bool)

	tree    any // a tree[row[K]]
	indexes []index
	keys    []indexKeys[V] // one for each index
	changed bool           // since the last frozen copy
	// onChange, if set, is called after each put or delete. A zero value means that the row did not or does not
	// exist. Copies of a table do not inherit the hook.
	onChange func(old, now V)
}

// tableRows implements the operations of a table.
type tableRows[K, V any] struct {
	table[K, V]
	rows tree[row[K]]
}

func bindTable[K, V any](rows tree[row[K]], indexes []index, keys []indexKeys[V]) *table[K, V] {
	t := bindReads(rows, indexes, keys)
	t.table.put = t.put
	t.table.delete = t.delete
	return &t.table
}

// bindReads leaves put and delete nil.
func bindReads[K, V any](rows tree[row[K]], indexes []index, keys []indexKeys[V]) *tableRows[K, V] {
	t := &tableRows[K, V]{rows: rows}
	t.table = table[K, V]{
		get: t.get, len: rows.Len, scan: t.scan, reverse: t.reverse, ascend: t.ascend, descend: t.descend,
		tree: rows, indexes: indexes, keys: keys,
	}
	return t
}

// row has no type parameter for its value, so that the tree is compiled once for
// each type of key instead of once for each table. Only put stores a value.
type row[K any] struct {
	key K
	val any
}

// index is a set of strings that are computed from the rows of a table; a row may appear in it any number of times.
// Keys must hold enough of the row's own key to be unique.
type index struct {
	set     tree[string]
	changed bool // since the last frozen copy
}

// indexKeys emits the keys of row v in one index. For large rows of which little
// changes, it may leave out what v has in common with other, the row that v
// replaces or is replaced by.
type indexKeys[V any] func(v, other V, emit func(string))

// allKeys is an indexKeys that leaves nothing out.
func allKeys[V any](keys func(v V, emit func(string))) indexKeys[V] {
	return func(v, _ V, emit func(string)) { keys(v, emit) }
}

func newTable[K, V any](less func(a, b K) bool, keys ...indexKeys[V]) *table[K, V] {
	return bindTable(newRows(less), newIndexes(len(keys)), keys)
}

func newRows[K any](less func(a, b K) bool) tree[row[K]] {
	return newTree(func(a, b row[K]) bool { return less(a.key, b.key) })
}

func newIndexes(n int) []index {
	indexes := make([]index, n)
	for i := range indexes {
		indexes[i].set = newTree(cmp.Less[string])
	}
	return indexes
}

// copyTable returns a table that shares all nodes with t. Writes to one are invisible to the other. Each allows only
// one writer.
func copyTable[K, V any](t *table[K, V]) *table[K, V] {
	return bindTable(copyTree(t.tree.(tree[row[K]])), copyIndexes(t.indexes), t.keys)
}

func copyIndexes(indexes []index) []index {
	copies := make([]index, len(indexes))
	for i, x := range indexes {
		copies[i].set = copyTree(x.set)
	}
	return copies
}

// frozen returns a read-only copy of t. It reuses prev, the previous copy, if t has not changed since.
func frozen[K, V any](t, prev *table[K, V]) *table[K, V] {
	if prev != nil && !t.changed {
		return prev
	}
	t.changed = false
	var earlier []index
	if prev != nil {
		earlier = prev.indexes
	}
	return &bindReads(copyTree(t.tree.(tree[row[K]])), frozenIndexes(t.indexes, earlier), t.keys).table
}

// frozenIndexes is frozen for each index.
func frozenIndexes(indexes, prev []index) []index {
	copies := make([]index, len(indexes))
	for i, x := range indexes {
		if prev != nil && !x.changed {
			copies[i] = prev[i]
			continue
		}
		indexes[i].changed = false
		copies[i].set = copyTree(x.set)
	}
	return copies
}

func (t *tableRows[K, V]) get(k K) (V, bool) {
	r, _ := t.rows.Get(row[K]{key: k})
	v, ok := r.val.(V)
	return v, ok
}

// put inserts or replaces the row with key k, updates the indexes and calls onChange.
func (t *tableRows[K, V]) put(k K, v V) {
	t.changed = true
	r, _ := t.rows.Set(row[K]{key: k, val: v})
	old, had := r.val.(V)
	for i, keys := range t.keys {
		fresh := emitted(keys, v, old)
		var stale []string
		if had {
			stale = emitted(keys, old, v)
		}
		t.indexes[i].replace(stale, fresh)
	}
	if t.onChange != nil {
		t.onChange(old, v)
	}
}

func (t *tableRows[K, V]) delete(k K) {
	r, _ := t.rows.Delete(row[K]{key: k})
	old, had := r.val.(V)
	if !had {
		return
	}
	t.changed = true
	var none V
	for i, keys := range t.keys {
		t.indexes[i].replace(emitted(keys, old, none), nil)
	}
	if t.onChange != nil {
		t.onChange(old, none)
	}
}

// buildIndexes gives indexes to a table that has none. Sorting the keys and appending them
// is several times faster than inserting those of each row.
func buildIndexes[K, V any](t *table[K, V], keys []indexKeys[V]) {
	all := make([][]string, len(keys))
	collect := make([]func(string), len(keys))
	for i := range keys {
		collect[i] = func(s string) { all[i] = append(all[i], s) }
	}
	var none V
	t.scan(func(_ K, v V) bool {
		for i, keysOf := range keys {
			keysOf(v, none, collect[i])
		}
		return true
	})
	t.indexes = newIndexes(len(keys))
	t.keys = keys
	for i, x := range t.indexes {
		x.load(all[i])
	}
}

// scan calls fn for each row in order until it returns false.
func (t *tableRows[K, V]) scan(fn func(k K, v V) bool) { t.rows.Scan(visit(fn)) }

// ascend is like scan, but starts at k.
func (t *tableRows[K, V]) ascend(k K, fn func(k K, v V) bool) {
	t.rows.Ascend(row[K]{key: k}, visit(fn))
}

// descend calls fn for each row below k in descending order until it returns false.
func (t *tableRows[K, V]) descend(k K, fn func(k K, v V) bool) {
	first := true
	t.rows.Descend(row[K]{key: k}, func(r row[K]) bool {
		if first {
			first = false
			if !t.rows.Less(r, row[K]{key: k}) {
				return true // k itself
			}
		}
		return fn(r.key, r.val.(V))
	})
}

// reverse calls fn for each row in descending order until it returns false.
func (t *tableRows[K, V]) reverse(fn func(k K, v V) bool) { t.rows.Reverse(visit(fn)) }

// visit adapts fn to the rows of a tree.
func visit[K, V any](fn func(k K, v V) bool) func(row[K]) bool {
	return func(r row[K]) bool { return fn(r.key, r.val.(V)) }
}

func emitted[V any](keys indexKeys[V], v, other V) []string {
	var out []string
	keys(v, other, func(s string) { out = append(out, s) })
	return out
}

// replace exchanges the keys that a row had for those that it has now.
func (x *index) replace(stale, fresh []string) {
	for _, s := range stale {
		if !slices.Contains(fresh, s) {
			x.set.Delete(s)
			x.changed = true
		}
	}
	for _, s := range fresh {
		// Setting an existing key would needlessly copy the tree nodes on its path.
		if !slices.Contains(stale, s) {
			x.set.Set(s)
			x.changed = true
		}
	}
}

// load sorts keys and adds them to the index.
func (x index) load(keys []string) {
	slices.Sort(keys)
	for _, s := range keys {
		x.set.Load(s)
	}
}

// ascend calls fn for each key of the index that begins with prefix.
func (x index) ascend(prefix string, fn func(s string) bool) {
	x.set.Ascend(prefix, func(s string) bool {
		return len(s) >= len(prefix) && s[:len(prefix)] == prefix && fn(s)
	})
}
