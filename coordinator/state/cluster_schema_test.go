package state

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// releasedSchema lists the stored fields of the last release, one "Type.Field
// type" a line. Regenerate it at a release, and only then, with SLIPWAY_RELEASE=VERSION.
const releasedSchema = "testdata/released-schema.txt"

type storedField struct {
	owner reflect.Type
	reflect.StructField
}

func (f storedField) String() string {
	return f.owner.String() + "." + f.Name + " " + f.Type.String()
}

// walkSchema visits the fields that are reachable from t. It descends into a
// field when visit returns true.
func walkSchema(t reflect.Type, seen map[reflect.Type]bool, visit func(storedField) bool) {
	if t = elementType(t); seen[t] {
		return
	}
	seen[t] = true
	for _, f := range storedFields(t) {
		if visit(storedField{t, f}) {
			walkSchema(f.Type, seen, visit)
		}
	}
}

// storedTypes returns the types that the log, snapshots and archive records hold.
func storedTypes() []reflect.Type {
	types := []reflect.Type{
		reflect.TypeFor[wireEntry](), reflect.TypeFor[meta](), reflect.TypeFor[Keys](), reflect.TypeFor[AuditRow](),
		reflect.TypeFor[eventsRow](), reflect.TypeFor[eventBatch](), reflect.TypeFor[ci.Workflow](),
	}
	for _, mk := range opFactories {
		types = append(types, reflect.TypeOf(mk()))
	}
	for _, r := range tableSpecs {
		if r.snapshotName() != "" {
			key, _ := reflect.TypeOf(r).Elem().FieldByName("key")
			types = append(types, key.Type.In(0))
		}
	}
	return types
}

// Go field names are part of the stored format. A released field never changes,
// and a new field of a released type has a level and is omitted while empty.
func TestStoredSchemaOnlyGrows(t *testing.T) {
	t.Parallel()
	current, seen := map[string]storedField{}, map[reflect.Type]bool{}
	for _, root := range storedTypes() {
		walkSchema(root, seen, func(f storedField) bool { current[f.String()] = f; return true })
	}
	if recordsRelease() {
		if err := os.WriteFile(releasedSchema, []byte(strings.Join(sortedKeys(current), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(releasedSchema)
	if err != nil {
		t.Fatal(err)
	}
	releasedTypes := map[reflect.Type]bool{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		f, ok := current[line]
		if !ok {
			t.Errorf("the released field %s was renamed, removed or given another type", line)
		}
		releasedTypes[f.owner] = true
		delete(current, line)
	}
	packed := map[reflect.Type]bool{}
	walkSchema(reflect.TypeFor[ci.Workflow](), packed, func(storedField) bool { return true })
	next := nextLevel(t)
	for name, f := range current {
		if !releasedTypes[f.owner] {
			continue // only a new op, table or field leads to this type
		}
		if fieldLevel(f.StructField) != next || Level != next {
			t.Errorf("the new field %s needs the tag level:\"%d\", and Level must be %[2]d", name, next)
		}
		if f.Tag.Get("optional") != "" && packed[f.owner] {
			t.Errorf("the field %s cannot be optional: a workflow is stored under its hash", name)
		}
		zero, err := encMode.Marshal(reflect.New(f.owner).Interface())
		var written map[string]any
		if err == nil {
			err = decMode.Unmarshal(zero, &written)
		}
		if _, present := written[f.Name]; err != nil || present || !strings.Contains(f.Tag.Get("json"), ",omit") {
			t.Errorf("the new field %s needs the tag json:\",omitempty\" (omitzero for a struct): %v", name, err)
		}
	}
}

func sortedKeys(m map[string]storedField) []string {
	set := map[string]struct{}{}
	for k := range m {
		set[k] = struct{}{}
	}
	return sorted(set)
}

func TestEveryTableIsRegistered(t *testing.T) {
	t.Parallel()
	all := reflect.ValueOf(newTables())
	for i := range all.NumField() {
		if f := all.Field(i); f.Kind() == reflect.Pointer && f.IsNil() {
			t.Errorf("tables.%s has no entry in tableSpecs", all.Type().Field(i).Name)
		}
	}
}

// A step field that is newer than the release must keep the step from agents
// that would ignore it.
func TestNewStepFieldsRequireACapability(t *testing.T) {
	t.Parallel()
	for _, f := range storedFields(reflect.TypeFor[ci.Step]()) {
		if fieldLevel(f) == 0 || f.Tag.Get("agent") == "-" {
			continue
		}
		var s ci.Step
		switch v := reflect.ValueOf(&s).Elem().Field(f.Index[0]); v.Kind() {
		case reflect.Slice:
			v.Set(reflect.MakeSlice(f.Type, 1, 1))
		case reflect.Pointer:
			v.Set(reflect.New(f.Type.Elem()))
		case reflect.Map:
			v.Set(reflect.MakeMap(f.Type))
			v.SetMapIndex(reflect.Zero(f.Type.Key()), reflect.Zero(f.Type.Elem()))
		case reflect.String:
			v.SetString("x")
		case reflect.Bool:
			v.SetBool(true)
		default:
			v.SetInt(1)
		}
		if len(s.Requires()) == 0 {
			t.Errorf(`Step.%s requires no capability: add one in Step.Requires, or the tag agent:"-" if only coordinators act on it`, f.Name)
		}
	}
}
