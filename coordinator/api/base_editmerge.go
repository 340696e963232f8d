package api

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// mergeFields applies an edit to an object that may have changed since the editor read it.
// It gives each field of edit that equals that of base the value that it has in current. It returns the names of the
// fields that edit and current have both changed, to different values. A field that can be unset, and that edit leaves
// unset, is not edited and stays unset.
func mergeFields[M proto.Message](edit, base, current M) (conflicts []string) {
	mine, original, theirs := edit.ProtoReflect(), base.ProtoReflect(), current.ProtoReflect()
	fields := mine.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		omitted := field.HasPresence() && !mine.Has(field)
		switch {
		case omitted, equalField(field, original, theirs), equalField(field, mine, theirs):
		case !equalField(field, mine, original):
			conflicts = append(conflicts, string(field.Name()))
		case theirs.Has(field):
			mine.Set(field, theirs.Get(field))
		default:
			mine.Clear(field)
		}
	}
	return conflicts
}

func equalField(field protoreflect.FieldDescriptor, a, b protoreflect.Message) bool {
	if !a.Has(field) || !b.Has(field) {
		return a.Has(field) == b.Has(field)
	}
	return a.Get(field).Equal(b.Get(field))
}
