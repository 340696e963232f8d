package state

import "reflect"

// WithoutOptional returns a copy of op without the fields that have the tag
// `optional:"true"` and a level above the given one. The system fills in such a field
// during ordinary use, so it must not cause a refusal while the cluster has older members.
func WithoutOptional(op Op, level int) Op {
	return withoutOptional(reflect.ValueOf(op), level).Interface().(Op)
}

// withoutOptional copies what it changes, because an op may share memory with the state.
func withoutOptional(v reflect.Value, level int) reflect.Value {
	if contentLevel(v) <= level {
		return v
	}
	out := reflect.New(v.Type()).Elem()
	switch v.Kind() {
	case reflect.Pointer:
		out.Set(reflect.New(v.Type().Elem()))
		out.Elem().Set(withoutOptional(v.Elem(), level))
	case reflect.Slice, reflect.Array:
		if v.Kind() == reflect.Slice {
			out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		}
		for i := range v.Len() {
			out.Index(i).Set(withoutOptional(v.Index(i), level))
		}
	case reflect.Map:
		out.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for it := v.MapRange(); it.Next(); {
			out.SetMapIndex(it.Key(), withoutOptional(it.Value(), level))
		}
	default: // only a struct has a level of its own
		out.Set(v)
		for _, f := range planOf(v.Type()).fields {
			if field := out.Field(f.index); f.optional && f.level > level {
				field.SetZero()
			} else {
				field.Set(withoutOptional(field, level))
			}
		}
	}
	return out
}
