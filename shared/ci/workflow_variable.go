package ci

import (
	"strings"
	"time"
	"unicode/utf8"
)

// The limits of stored variables. The sizes are in bytes.
const (
	// MaxVariables is the maximum number of variables of a tenant.
	MaxVariables = 500
	// MaxVariableSize is the maximum size of one value.
	MaxVariableSize = 48 << 10
	// MaxVariablesSize is the maximum size of all names and values of a tenant. A run may hold a copy of all.
	MaxVariablesSize = 256 << 10

	maxVariableName = 128
)

// Variable is a tenant's stored setting, which workflows read as vars.NAME. It is not secret.
type Variable struct {
	Tenant TenantID
	Name   string // in upper case
	Value  string
	SetBy  Actor
	SetAt  time.Time
	// Link limits the variable to the runs of a linked repository, which Repo names for display.
	Link LinkKey `json:",omitempty"`
	Repo string  `json:",omitempty"`
}

// VariableName returns a name as it is stored, in upper case, or an error if it is invalid.
func VariableName(name string) (string, error) {
	valid := name != "" && len(name) <= maxVariableName
	for i, r := range name {
		valid = valid && (r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '_' || i > 0 && r >= '0' && r <= '9')
	}
	if !valid {
		return "", FieldErrorf(Invalid, "name", "%q is not a valid name of a variable: use 1 to %d letters, digits and _, and no digit first",
			Cut(name, maxVariableName), maxVariableName)
	}
	return strings.ToUpper(name), nil
}

// CheckVariableValue returns an error for a value that cannot be stored.
func CheckVariableValue(value string) error {
	switch {
	case len(value) > MaxVariableSize:
		return FieldErrorf(Invalid, "value", "the value has %d bytes, the maximum is %d", len(value), MaxVariableSize)
	case !utf8.ValidString(value) || strings.ContainsRune(value, 0):
		return FieldErrorf(Invalid, "value", "the value must be UTF-8 text without NUL bytes")
	}
	return nil
}
