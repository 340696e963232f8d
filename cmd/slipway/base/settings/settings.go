// Package settings reads the configuration of a service: a YAML file whose keys
// are all known, with SLIPWAY_* variables and flags laid over it.
//
//	type file struct {
//		DataDir string            `key:"data_dir"`
//		Spool   settings.Size     `key:"log_spool"`
//		Queues  []string          `key:"queues"`
//		Tags    map[string]string `key:"tags"`
//		Disk    struct {
//			Refuse float64 `key:"refuse"`
//		} `key:"disk"`
//	}
//
// A key below another is named disk.refuse, its variable SLIPWAY_DISK_REFUSE. A
// field may be a string, bool, int, float64, time.Duration, Size, []string,
// map[string]string, map[string]Size or a struct of such.
package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Size is a number of bytes, written as 512Mi, 8Gi or 2GB.
type Size int64

// Source is where settings come from; a later field wins over an earlier one.
type Source struct {
	File     string   // path; empty for none
	Optional bool     // a file that is not there is an empty one
	Env      []string // as os.Environ gives it: KEY=VALUE
	Set      []string // key=value, as flags say it; lists and maps by commas
}

// maxFile bounds a configuration file, in bytes.
const maxFile = 1 << 20

// Load reads the settings into the struct that into points to; what nobody sets
// stays as it is. Every fault is told, with its place in the file.
func Load(from Source, into any) error {
	root := reflect.ValueOf(into).Elem()
	var l loader
	if from.File != "" {
		if err := l.file(from, root); err != nil {
			return err
		}
	}
	keys := keysOf(root, "")
	l.env(from.Env, keys)
	l.set(from.Set, keys)
	if len(l.problems) > 0 {
		return ci.Errorf(ci.Invalid, "cannot use these settings:\n%s", strings.Join(l.problems, "\n"))
	}
	return nil
}

// Keys returns the names of all keys of a struct of settings, in their order.
func Keys(of any) []string {
	var names []string
	for _, k := range keysOf(reflect.ValueOf(of).Elem(), "") {
		names = append(names, k.name)
	}
	return names
}

// Variable is the environment's name of a key.
func Variable(key string) string {
	return "SLIPWAY_" + strings.ToUpper(strings.ReplaceAll(key, ".", "_"))
}

// key is one that has a value of its own.
type key struct {
	name  string
	value reflect.Value
}

func keysOf(v reflect.Value, prefix string) (all []key) {
	for i := range v.NumField() {
		name := v.Type().Field(i).Tag.Get("key")
		switch f := v.Field(i); {
		case name == "": // not a setting
		case f.Kind() == reflect.Struct:
			all = append(all, keysOf(f, prefix+name+".")...)
		default:
			all = append(all, key{prefix + name, f})
		}
	}
	return all
}

// loader collects what is wrong.
type loader struct{ problems []string }

func (l *loader) problemf(format string, args ...any) {
	l.problems = append(l.problems, fmt.Sprintf(format, args...))
}

func (l *loader) file(from Source, root reflect.Value) error {
	raw, err := os.ReadFile(from.File)
	switch {
	case errors.Is(err, fs.ErrNotExist) && from.Optional:
		return nil
	case err != nil:
		return ci.Errorf(ci.Invalid, "cannot read the configuration: %w", err)
	case len(raw) > maxFile:
		return ci.Errorf(ci.Invalid, "cannot read the configuration: %s has %d bytes, more than %d", from.File, len(raw), maxFile)
	}
	var doc, more yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(raw))
	err = dec.Decode(&doc)
	if errors.Is(err, io.EOF) {
		return nil // it is empty
	}
	if err == nil && !errors.Is(dec.Decode(&more), io.EOF) {
		l.problemf("%s: a second document begins (---): put all keys into one", from.File)
		return nil
	}
	if err == nil && (len(doc.Content) == 0 || doc.Content[0].ShortTag() == "!!null") {
		return nil
	}
	// The reader of workflow files explains tabs, no-break spaces and other encodings.
	problems := spec.ReadDocument(raw, from.File, func(d *spec.Document, n *yaml.Node) { tree{d}.mapping(n, root, "") })
	for _, p := range problems.Errors() {
		if p.Hint != "" {
			p.Msg += " (" + p.Hint + ")"
		}
		l.problemf("%s:%d:%d: %s", from.File, p.Line, p.Col, p.Msg)
	}
	return nil
}

func (l *loader) env(environ []string, keys []key) {
	by := map[string]string{}
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		by[name] = value
	}
	for _, k := range keys {
		if text, ok := by[Variable(k.name)]; ok {
			if err := parse(k.value, text); err != nil {
				l.problemf("%s: %v", Variable(k.name), err)
			}
		}
	}
}

func (l *loader) set(pairs []string, keys []key) {
	for _, pair := range pairs {
		name, text, ok := strings.Cut(pair, "=")
		var found *key
		for i := range keys {
			if keys[i].name == name {
				found = &keys[i]
			}
		}
		switch {
		case !ok:
			l.problemf("--set %s: it must look like key=value", pair)
		case found == nil:
			l.problemf("--set %s: unknown key%s", name, hint(name, names(keys)))
		default:
			if err := parse(found.value, text); err != nil {
				l.problemf("--set %s: %v", name, err)
			}
		}
	}
}

func names(keys []key) (all []string) {
	for _, k := range keys {
		all = append(all, k.name)
	}
	return all
}

var durationType = reflect.TypeFor[time.Duration]()
