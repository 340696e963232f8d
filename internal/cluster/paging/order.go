package paging

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// order is a parsed List.Order.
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
