package githubtest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

const packages = "octokit-24.0.0-7.6.1/node_modules/@octokit/"

type object = map[string]any

// published is what GitHub publishes about its API. It is read once per process.
var published struct {
	once        sync.Once
	err         error
	description *openapi3.T
	examples    map[string][]json.RawMessage
}

func load(t testing.TB) {
	t.Helper()
	description := needs.Cached(t, packages+"openapi/generated/api.github.com.json", ".ci/install/forges")
	examples := needs.Cached(t, packages+"webhooks-examples/api.github.com/index.json", ".ci/install/forges")
	published.once.Do(func() {
		if published.description, published.err = loadDescription(description); published.err != nil {
			return
		}
		var events []struct {
			Name     string
			Examples []json.RawMessage
		}
		published.err = readJSON(examples, &events)
		published.examples = map[string][]json.RawMessage{}
		for _, event := range events {
			published.examples[event.Name] = event.Examples
		}
	})
	must(t, published.err)
}

// Examples returns GitHub's published webhook payloads, by event name.
func Examples(t testing.TB) map[string][]json.RawMessage {
	t.Helper()
	load(t)
	return published.examples
}

func readJSON(path string, into any) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

var reference = regexp.MustCompile(`"#/components/(\w+)/([^"/]+)`)

// loadDescription loads the paths that the double serves, unchanged, with the
// components that they refer to. Loading all 13 MB would take many seconds.
func loadDescription(path string) (*openapi3.T, error) {
	var all struct {
		OpenAPI    string
		Info       json.RawMessage
		Paths      map[string]json.RawMessage
		Components map[string]map[string]json.RawMessage
	}
	if err := readJSON(path, &all); err != nil {
		return nil, err
	}
	paths, components := object{}, map[string]object{}
	var include func(json.RawMessage)
	include = func(part json.RawMessage) {
		for _, match := range reference.FindAllSubmatch(part, -1) {
			kind, name := string(match[1]), string(match[2])
			if components[kind] == nil {
				components[kind] = object{}
			}
			if components[kind][name] == nil {
				components[kind][name] = all.Components[kind][name]
				include(all.Components[kind][name])
			}
		}
	}
	for _, r := range routes {
		paths[r.path] = all.Paths[r.path]
		include(all.Paths[r.path])
	}
	data, err := json.Marshal(object{"openapi": all.OpenAPI, "info": all.Info, "paths": paths, "components": components})
	if err != nil {
		return nil, err
	}
	return openapi3.NewLoader().LoadFromData(data)
}

// flatten resolves a composed schema: it merges allOf, and takes the first of
// several alternatives.
func flatten(schema *openapi3.Schema) *openapi3.Schema {
	parts := schema.AllOf
	if alternatives := append(schema.OneOf[:len(schema.OneOf):len(schema.OneOf)], schema.AnyOf...); len(alternatives) > 0 && len(schema.Properties) == 0 {
		parts = alternatives[:1]
	}
	if len(parts) == 0 {
		return schema
	}
	merged := *flatten(parts[0].Value)
	merged.Properties, merged.Nullable = openapi3.Schemas{}, schema.Nullable
	merged.Required = nil
	for _, part := range parts {
		maps.Copy(merged.Properties, flatten(part.Value).Properties)
		merged.Required = append(merged.Required, flatten(part.Value).Required...)
	}
	return &merged
}

// conform returns value with a placeholder for each required property that it
// lacks, so that handlers set only what they model. It reports each property that
// the schema does not declare, which validation alone would accept.
func conform(schema *openapi3.Schema, value any, at string, report func(string)) any {
	schema = flatten(schema)
	switch value := value.(type) {
	case []any:
		for i := range value {
			if schema.Items != nil {
				value[i] = conform(schema.Items.Value, value[i], fmt.Sprintf("%s[%d]", at, i), report)
			}
		}
	case object:
		for _, name := range schema.Required {
			if _, ok := value[name]; !ok {
				value[name] = placeholder(name, schema.Properties[name].Value)
			}
		}
		for name, v := range value {
			if property := schema.Properties[name]; property != nil {
				value[name] = conform(property.Value, v, at+"."+name, report)
			} else if len(schema.Properties) > 0 {
				report(at + "." + name)
			}
		}
	}
	return value
}

func placeholder(name string, schema *openapi3.Schema) any {
	switch schema = flatten(schema); {
	case schema.Nullable:
		return nil
	case len(schema.Enum) > 0:
		return schema.Enum[0]
	case schema.Type.Is("array"):
		return []any{}
	case schema.Type.Is("boolean"):
		return false
	case schema.Type.Is("integer"), schema.Type.Is("number"):
		return 0
	case !schema.Type.Is("string"):
		return object{}
	case schema.Format == "date-time", name == "date", strings.HasSuffix(name, "_at"):
		return "2020-01-01T00:00:00Z"
	case strings.HasPrefix(schema.Format, "uri"), strings.HasSuffix(name, "_url"):
		// Addresses are most of a response. With these, a pull request has the 18 KB that it has on GitHub.
		return "https://api.github.invalid/repos/an-organization-of-usual-length/a-repository-of-usual-length/" + name
	default:
		return ""
	}
}

// plain converts a value to the types that decoded JSON has.
func plain(value any) (out any) {
	data, err := json.Marshal(value)
	if err == nil {
		err = json.Unmarshal(data, &out)
	}
	if err != nil {
		panic(err)
	}
	return out
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
