package state

import (
	"reflect"
	"strconv"
	"sync"
)

// contentLevel returns the highest level among the stored fields that v uses.
// A field states its level in a tag, `level:"10"`, and is omitted from the
// encoding while it is empty, so older coordinators can read values that do
// not use it.
func contentLevel(v reflect.Value) int {
	if !v.IsValid() || !planOf(v.Type()).leveled {
		return 0
	}
	level := 0
	switch v.Kind() {
	case reflect.Pointer:
		return contentLevel(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			level = max(level, contentLevel(v.Index(i)))
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			level = max(level, contentLevel(it.Value()))
		}
	case reflect.Struct:
		for _, f := range planOf(v.Type()).fields {
			if value := v.Field(f.index); used(value) {
				level = max(level, f.level, contentLevel(value))
			}
		}
	default:
	}
	return level
}

func used(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() > 0
	}
	return !v.IsZero()
}

// levelPlan caches where a type has fields with a level, so that contentLevel
// skips the many that have none.
type levelPlan struct {
	leveled bool
	fields  []leveledField
}

type leveledField struct {
	index, level int
	optional     bool
}

var levelPlans sync.Map // reflect.Type to *levelPlan

func planOf(t reflect.Type) *levelPlan {
	if p, ok := levelPlans.Load(t); ok {
		return p.(*levelPlan)
	}
	p := &levelPlan{leveled: reachesLevel(t, map[reflect.Type]bool{})}
	for _, f := range storedFields(t) {
		if level := fieldLevel(f); level > 0 || reachesLevel(f.Type, map[reflect.Type]bool{}) {
			p.fields = append(p.fields, leveledField{f.Index[0], level, f.Tag.Get("optional") == "true"})
		}
	}
	levelPlans.Store(t, p)
	return p
}

// reachesLevel reports whether a value of type t can hold a field with a level.
func reachesLevel(t reflect.Type, seen map[reflect.Type]bool) bool {
	t = elementType(t)
	if seen[t] {
		return false
	}
	seen[t] = true
	for _, f := range storedFields(t) {
		if fieldLevel(f) > 0 || reachesLevel(f.Type, seen) {
			return true
		}
	}
	return false
}

// elementType strips pointers, slices, arrays and maps from t.
func elementType(t reflect.Type) reflect.Type {
	for {
		switch t.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			t = t.Elem()
		default:
			return t
		}
	}
}

// storedFields returns the fields of a struct type that the codec writes.
func storedFields(t reflect.Type) (fields []reflect.StructField) {
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if (f.IsExported() || f.Anonymous) && f.Tag.Get("cbor") != "-" {
			fields = append(fields, f)
		}
	}
	return fields
}

func fieldLevel(f reflect.StructField) int {
	level, _ := strconv.Atoi(f.Tag.Get("level")) // no tag is level 0; a test checks the others
	return level
}
