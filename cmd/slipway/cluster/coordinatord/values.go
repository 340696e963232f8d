package coordinatord

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// hostKeys differ between coordinators, or are sent only with node credentials, as the cluster's ID is.
// A joining coordinator adopts every other setting from the cluster.
var hostKeys = []string{
	"data_dir", "zone", "listen", "api_advertise", "node_listen", "node_advertise", "gossip_listen", "gossip_advertise",
	"seeds", "bootstrap_expect", "cluster_id", "secret_file", "secrets_key_file", "debug_listen", "log_level", "log_format",
	"tls.cert_file", "tls.key_file", "store.access_key", "store.secret_key", "network.proxy", "network.no_proxy", "network.ca_file",
}

// secretKeys have values that no message may show.
var secretKeys = []string{"store.access_key", "store.secret_key", "otlp.headers", "network.proxy"}

// field is one setting of a Settings value.
type field struct {
	key   string
	value reflect.Value
}

func (f *Settings) fields() []field { return fieldsOf(reflect.ValueOf(f).Elem(), "") }

func fieldsOf(v reflect.Value, prefix string) (all []field) {
	for i := range v.NumField() {
		key := prefix + v.Type().Field(i).Tag.Get("key")
		if v.Field(i).Kind() == reflect.Struct {
			all = append(all, fieldsOf(v.Field(i), key+".")...)
		} else {
			all = append(all, field{key, v.Field(i)})
		}
	}
	return all
}

func (f field) equal(other field) bool {
	return reflect.DeepEqual(f.value.Interface(), other.value.Interface())
}

func (f field) text() string {
	if f.value.Kind() == reflect.String {
		return fmt.Sprintf("%q", f.value.String())
	}
	return fmt.Sprint(f.value.Interface())
}

// customized returns the settings that do not have their default value.
func (f *Settings) customized() (changed []field) {
	defaults := Defaults().fields()
	for i, setting := range f.fields() {
		if !setting.equal(defaults[i]) {
			changed = append(changed, setting)
		}
	}
	return changed
}

// Defaults returns the settings of an empty configuration file.
func Defaults() *Settings { return coordinatorDefaults() }

// Validate returns an error for the first setting with which a coordinator cannot start.
func (f *Settings) Validate() error { return f.check() }

// shared returns the customized settings that all coordinators should have.
func (f *Settings) shared() map[string]json.RawMessage {
	values := map[string]json.RawMessage{}
	for _, setting := range f.customized() {
		if !slices.Contains(hostKeys, setting.key) {
			values[setting.key], _ = json.Marshal(setting.value.Interface()) // no setting's type can fail
		}
	}
	return values
}

// Adopt applies the shared settings of another coordinator.
func (f *Settings) Adopt(shared map[string]json.RawMessage) error {
	fields := f.fields()
	for key, raw := range shared {
		i := slices.IndexFunc(fields, func(setting field) bool { return setting.key == key })
		if i < 0 || slices.Contains(hostKeys, key) {
			return ci.Errorf(ci.Unsupported, "the cluster has the setting %s, which this binary cannot adopt: use the coordinators' version", key)
		}
		fields[i].value.SetZero() // Unmarshal would add to a map that f shares with a copy
		err := json.Unmarshal(raw, fields[i].value.Addr().Interface())
		if err != nil {
			return ci.Errorf(ci.Unsupported, "cannot read the cluster's setting %s: %w", key, err)
		}
	}
	return nil
}

// Differences describes each setting that has another value in requested. It shows no secret.
func (f *Settings) Differences(requested *Settings) (lines []string) {
	others := requested.fields()
	for i, setting := range f.fields() {
		switch {
		case setting.equal(others[i]):
		case slices.Contains(secretKeys, setting.key):
			lines = append(lines, setting.key+": has another value than the requested one")
		default:
			lines = append(lines, fmt.Sprintf("%s: is %s, requested %s", setting.key, setting.text(), others[i].text()))
		}
	}
	return lines
}

// YAML returns a configuration file with the settings that do not have their default value.
func (f *Settings) YAML() ([]byte, error) {
	file := map[string]any{}
	sections := map[string]map[string]any{}
	for _, setting := range f.customized() {
		value := setting.value.Interface()
		if duration, ok := value.(time.Duration); ok {
			value = duration.String()
		}
		section, name, nested := strings.Cut(setting.key, ".")
		if !nested {
			file[setting.key] = value
			continue
		}
		if sections[section] == nil {
			sections[section] = map[string]any{}
			file[section] = sections[section]
		}
		sections[section][name] = value
	}
	return yaml.Marshal(file)
}
