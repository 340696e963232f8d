package spec

import (
	_ "embed"
	"slices"
	"sync"
)

//go:embed hosting_schema.yaml
var serviceSchemaSource []byte

var serviceSchemaJSON = sync.OnceValue(func() []byte { return schemaAsJSON(serviceSchemaSource) })

// ServiceSchema returns the JSON Schema (draft 7) of service files. It checks keys and types only.
func ServiceSchema() []byte { return slices.Clone(serviceSchemaJSON()) }
