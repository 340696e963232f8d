package paging

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// order is the parsed order of a pb.Paging.
type order []column

type column struct {
	field      protoreflect.Name
	descending bool
}

// key has a text for each column, which sorts like the column's value.
type key []string

func parseOrder(text string) (o order) {
	for word := range strings.FieldsSeq(text) {
		name, descending := strings.CutPrefix(word, "-")
		o = append(o, column{protoreflect.Name(name), descending})
	}
	return o
}

func (o order) keyOf(row protoreflect.Value) key {
	k := make(key, len(o))
	for i, c := range o {
		value := row
		if c.field != "." {
			m := row.Message()
			value = m.Get(m.Descriptor().Fields().ByName(c.field))
		}
		k[i] = sortable(value)
	}
	return k
}

// sortable encodes a string, an integer or a timestamp.
func sortable(value protoreflect.Value) string {
	number := func(n int64) string { return fmt.Sprintf("%016x", uint64(n)^(1<<63)) }
	switch v := value.Interface().(type) {
	case string:
		return v
	case protoreflect.Message:
		t := v.Interface().(*timestamppb.Timestamp)
		return number(t.GetSeconds()) + number(int64(t.GetNanos()))
	default:
		return number(value.Int())
	}
}

func (o order) compare(a, b key) int {
	for i, c := range o {
		n := strings.Compare(a[i], b[i])
		if c.descending {
			n = -n
		}
		if n != 0 {
			return n
		}
	}
	return 0
}

type keyedRow struct {
	key   key
	index int
}

// smallest collects the first rows in an order, in memory for twice its limit.
type smallest struct {
	order order
	limit int
	rows  []keyedRow
	// bound is the last key of a full result. A later row with that key or a greater one cannot be part of it.
	bound key
}

func (s *smallest) add(row keyedRow) {
	if s.bound != nil && s.order.compare(row.key, s.bound) >= 0 {
		return
	}
	s.rows = append(s.rows, row)
	if len(s.rows) == 2*s.limit {
		s.trim()
	}
}

// trim sorts the rows, and drops those beyond the limit.
func (s *smallest) trim() {
	slices.SortFunc(s.rows, func(a, b keyedRow) int { return cmp.Or(s.order.compare(a.key, b.key), a.index-b.index) })
	if len(s.rows) >= s.limit {
		s.rows = s.rows[:s.limit]
		s.bound = s.rows[s.limit-1].key
	}
}
