package spec

import (
	_ "embed"
	"encoding/json"
	"slices"
	"sync"

	"go.yaml.in/yaml/v4"
)

//go:embed schema.yaml
var schemaSource []byte

var schemaJSON = sync.OnceValue(func() []byte { return schemaAsJSON(schemaSource) })

func schemaAsJSON(source []byte) []byte {
	var schema map[string]any
	if err := yaml.Load(source, &schema); err != nil {
		panic("schema.yaml: " + err.Error())
	}
	delete(schema, "x-anchors")
	out, err := json.MarshalIndent(schema, "", "  ")
	if err != nil {
		panic("schema.yaml: " + err.Error())
	}
	return append(out, '\n')
}

// Schema returns the JSON Schema (draft 7) of workflow files and included files. It accepts
// every file that Parse accepts, and checks keys and types only.
func Schema() []byte { return slices.Clone(schemaJSON()) }
