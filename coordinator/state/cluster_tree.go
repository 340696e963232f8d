package state

import "github.com/tidwall/btree"

// tree is an ordered set that is copied on write. It is an interface for the compiler:
// every package that uses a View compiles all methods of the generic types that a View
// refers to, and btree.BTreeG has about a hundred.
type tree[T any] interface {
	Len() int
	Less(a, b T) bool
	Get(key T) (T, bool)
	Set(v T) (old T, had bool)
	// Load is Set, but faster for a value above all others.
	Load(v T) (old T, had bool)
	Delete(key T) (old T, had bool)
	Scan(fn func(v T) bool)
	Reverse(fn func(v T) bool)
	Ascend(from T, fn func(v T) bool)
	Descend(from T, fn func(v T) bool)
}

// treeDegree makes the keys of an index node fill 512 bytes. Above that size the allocator adds a
// header, and append then leaves much of each node unused. Small nodes are also cheaper to copy.
const treeDegree = 16

func newTree[T any](less func(a, b T) bool) tree[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: treeDegree})
}

// copyTree returns a tree that shares all nodes with t, in constant time.
func copyTree[T any](t tree[T]) tree[T] { return t.(*btree.BTreeG[T]).Copy() }
