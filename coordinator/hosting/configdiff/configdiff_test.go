package configdiff

import (
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// leaves calls visit for each scalar below v. It gives every slice and map one element, and every
// text and number a value, because many settings are shown only beside another.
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
		v.Set(reflect.MakeMap(v.Type()))
		value := reflect.New(v.Type().Elem()).Elem()
		store := func() { v.SetMapIndex(reflect.ValueOf("k").Convert(v.Type().Key()), value) }
		leaves(value, path, func(path string, change func()) { visit(path, func() { change(); store() }) })
		store()
	case reflect.String:
		v.SetString("a")
		visit(path, func() { v.SetString(v.String() + "x") })
	case reflect.Bool:
		visit(path, func() { v.SetBool(!v.Bool()) })
	default:
		v.SetInt(1)
		visit(path, func() { v.SetInt(v.Int() + 1) })
	}
}

// unsettable matches the fields that no service file can set.
var unsettable = regexp.MustCompile(strings.Join([]string{
	`\.Resources\.(Disk|Pids)$`, // they apply only to steps
	`^\.Processes\.(Timeout|Stop\.Drain)$`,
	`^\.Jobs\.(Replicas|Autoscale|Health|StopFirst|MaxParallel|Stop\.Drain)`,
	`^\.Notify\.If$`,
	`^\.Runs$`, // it marks a database's own deployment
}, "|"))

// An approver must see every field that a service file can set.
func TestEveryFieldIsListed(t *testing.T) {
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
		// Each of these would hide another field.
		c := &d.Config
		c.Workflow, c.PublicPort, c.Peers[0].URL = "", 0, ""
		if path == ".Update.StopFirst" {
			c.Volumes = nil
		}
		if strings.HasSuffix(path, ".Composed.Text") {
			c.Composed["k"][0].Secret, c.Processes[0].Composed["k"][0].Secret, c.Jobs[0].Composed["k"][0].Secret = "", "", ""
		}
		before := Approved(r, d)
		change()
		if len(Diff(before, Approved(r, d))) == 0 && !unsettable.MatchString(path) {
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

func TestAChangedWebhookIsShownWithoutItsToken(t *testing.T) {
	with := func(address string) []Entry {
		return Config(&service.Deployment{Config: service.Config{Notify: []ci.NotifyTarget{{Kind: ci.NotifyWebhook, Address: address}}}}, true)
	}
	changes := Diff(with("https://hooks.test/hush"), with("https://hooks.test/?key=hush"))
	if len(changes) != 1 {
		t.Fatalf("got %d changes", len(changes))
	}
	for _, shown := range []string{*changes[0].From, *changes[0].To} {
		if strings.Contains(shown, "hush") || !strings.HasPrefix(shown, "https://hooks.test ") {
			t.Errorf("the webhook is shown as %s", shown)
		}
	}
}
