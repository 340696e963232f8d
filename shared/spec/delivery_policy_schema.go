package spec

import _ "embed"

//go:embed policy_schema.yaml
var policySchemaSource []byte

// PolicySchema returns the JSON Schema (draft 7) of policy files. It checks keys and types only.
func PolicySchema() []byte { return schemaAsJSON(policySchemaSource) }
