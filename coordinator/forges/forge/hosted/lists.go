package hosted

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// maxPages bounds the requests for one list.
const maxPages = 400

// Pages collects a paged list. fetch gets page numbers from 1 and reports whether
// another page may follow. At the limit, Pages returns forge.ErrTooLarge together
// with the items that it has.
func Pages[T any](fetch func(page int) (items []T, more bool, err error)) ([]T, error) {
	var all []T
	for page := 1; page <= maxPages; page++ {
		items, more, err := fetch(page)
		if err != nil {
			return nil, err
		}
		all = append(all, items...)
		if !more || len(items) == 0 {
			return all, nil
		}
	}
	return all, fmt.Errorf("list is %w: more than %d entries", forge.ErrTooLarge, len(all))
}

// SortedBy sorts items by key and removes duplicates, which a list has when it
// changes between two pages.
func SortedBy[T any, K cmp.Ordered](items []T, key func(T) K) []T {
	slices.SortStableFunc(items, func(a, b T) int { return cmp.Compare(key(a), key(b)) })
	return slices.CompactFunc(items, func(a, b T) bool { return key(a) == key(b) })
}

// NewChanges sorts paths and removes empty and repeated ones.
func NewChanges(paths []string, incomplete bool) forge.Changes {
	paths = slices.DeleteFunc(paths, func(path string) bool { return path == "" })
	slices.Sort(paths)
	return forge.Changes{Paths: slices.Compact(paths), Incomplete: incomplete}
}
