package configdiff

import (
	"reflect"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

// leaves calls visit for each scalar below v. It gives every slice and map one element.
func leaves(v reflect.Value, path string, visit func(path string, change func())) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			leaves(v.Field(i), path+"."+v.Type().Field(i).Name, visit)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		leaves(v.Index(0), path, visit)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		leaves(v.Elem(), path, visit)
	case reflect.Map:
		visit(path, func() {
			value := reflect.New(v.Type().Elem()).Elem()
			leaves(value, path, func(_ string, change func()) { change() })
			v.Set(reflect.MakeMap(v.Type()))
			v.SetMapIndex(reflect.ValueOf("k").Convert(v.Type().Key()), value)
		})
	case reflect.String:
		visit(path, func() { v.SetString(v.String() + "x") })
	case reflect.Bool:
		visit(path, func() { v.SetBool(!v.Bool()) })
	default:
		visit(path, func() { v.SetInt(v.Int() + 1) })
	}
}

// An approver must see every field that a service file can set.
func TestEveryFieldIsListed(t *testing.T) {
	unused := map[string]bool{".Resources.Disk": true, ".Resources.Pids": true} // they apply only to steps
	var paths []string
	leaves(reflect.ValueOf(&service.Config{}).Elem(), "", func(path string, _ func()) { paths = append(paths, path) })
	for _, path := range paths {
		r, d := &service.Release{}, &service.Deployment{}
		var change func()
		leaves(reflect.ValueOf(&d.Config).Elem(), "", func(at string, f func()) {
			if at == path {
				change = f
			}
		})
		d.Config.Port, d.Config.Update.Canary, d.Config.Volumes[0].Path = 80, 1, "/data"
		d.Config.Update.MaxErrorRate, d.Config.Autoscale.Max, d.Config.Processes[0].Autoscale.Max = 1, 1, 1
		if path == ".Update.StopFirst" { // a volume implies it
			d.Config.Volumes = nil
		}
		before := Approved(r, d)
		change()
		if len(Diff(before, Approved(r, d))) == 0 && !unused[path] {
			t.Errorf("a change of Config%s is not shown", path)
		}
	}
}

func TestInvisibleTextIsQuoted(t *testing.T) {
	for text, want := range map[string]string{
		"a b": "a b", "a\nb": `"a\nb"`, `"a\nb"`: `"\"a\\nb\""`, "\x1b[2K": `"\x1b[2K"`, "a\u202eb": `"a\u202eb"`, "a ": `"a "`,
	} {
		if got := visible(text); got != want {
			t.Errorf("%q is shown as %s, want %s", text, got, want)
		}
	}
}
