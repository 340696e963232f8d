package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() {
	addOp[SetVariable](4)
	addOp[RemoveVariable](4)
}

// maxAuditedValue is how many bytes of a variable's value an audit entry shows.
const maxAuditedValue = 200

// variableKey sorts a tenant-wide variable before those of links.
func variableKey(tenant ci.TenantID, name string, link ci.LinkKey) string {
	if link == "" {
		return join(string(tenant), name)
	}
	return join(string(tenant), name, string(link))
}

var variableTable = register(tableSpec[string, *ci.Variable]{
	name: "variable", field: func(t *tables) **table[string, *ci.Variable] { return &t.variables },
	less: cmp.Less[string], key: func(v *ci.Variable) string { return variableKey(v.Tenant, v.Name, v.Link) },
})

// SetVariable stores a tenant's variable. Existing runs keep the value that they were created with.
type SetVariable struct {
	Tenant     ci.TenantID
	Key, Value string
	// Link limits the variable to a linked repository, which Repo names for display.
	Link ci.LinkKey `json:",omitempty"`
	Repo string     `json:",omitempty"`
}

// Name returns "variable.set".
func (*SetVariable) Name() string { return "variable.set" }

func (o *SetVariable) apply(x *tx) error {
	name, err := ci.VariableName(o.Key)
	if err = cmp.Or(err, ci.CheckVariableValue(o.Value)); err != nil {
		return err
	}
	if _, ok := x.t.tenants.get(o.Tenant); !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	entry, count, size := ci.AuditEntry{Tenant: o.Tenant}, 1, len(name)+len(o.Value)
	for _, v := range VariablesOf(x.view()).List(o.Tenant) {
		if v.Name == name && v.Link == o.Link {
			entry.Before = describeVariable(v)
		} else {
			count, size = count+1, size+len(v.Name)+len(v.Value)
		}
	}
	switch {
	case count > ci.MaxVariables:
		return ci.Errorf(ci.Exhausted, "cannot store %s: tenant %s has reached the limit of %d variables; remove one first",
			name, o.Tenant, ci.MaxVariables)
	case size > ci.MaxVariablesSize:
		return ci.Errorf(ci.Exhausted, "cannot store %s: the variables of tenant %s would take more than %d KiB; remove one first",
			name, o.Tenant, ci.MaxVariablesSize>>10)
	}
	v := &ci.Variable{Tenant: o.Tenant, Name: name, Value: o.Value, SetBy: x.actor, SetAt: x.stamp.Wall, Link: o.Link, Repo: o.Repo}
	x.t.variables.put(variableKey(o.Tenant, name, o.Link), v)
	entry.After = describeVariable(v)
	x.record(entry, false)
	return nil
}

func describeVariable(v *ci.Variable) string {
	text := fmt.Sprintf("%s=%q", v.Name, ci.Cut(v.Value, maxAuditedValue))
	if len(v.Value) > maxAuditedValue {
		text += fmt.Sprintf("... (%d bytes)", len(v.Value))
	}
	if v.Repo != "" {
		text += " for " + v.Repo
	}
	return text
}

// RemoveVariable removes a tenant's variable.
type RemoveVariable struct {
	Tenant ci.TenantID
	Key    string
	Link   ci.LinkKey `json:",omitempty"`
}

// Name returns "variable.remove".
func (*RemoveVariable) Name() string { return "variable.remove" }

func (o *RemoveVariable) apply(x *tx) error {
	name, err := ci.VariableName(o.Key)
	if err != nil {
		return err
	}
	v := VariablesOf(x.view()).OfLink(o.Tenant, name, o.Link)
	if v == nil {
		return ci.FieldErrorf(ci.NotFound, "name", "tenant %s has no variable %s", o.Tenant, name)
	}
	x.t.variables.delete(variableKey(o.Tenant, name, o.Link))
	x.record(ci.AuditEntry{Tenant: o.Tenant, Before: describeVariable(v)}, false)
	return nil
}

// Variables reads the stored variables.
type Variables struct{ v *View }

// VariablesOf returns the variables in a view.
func VariablesOf(v *View) Variables { return Variables{v} }

// OfLink returns the variable with an upper-case name, or nil. The link is empty for a tenant-wide variable.
func (s Variables) OfLink(tenant ci.TenantID, name string, link ci.LinkKey) *ci.Variable {
	v, _ := s.v.t.variables.get(variableKey(tenant, name, link))
	return v
}

// List returns a tenant's variables by name.
func (s Variables) List(tenant ci.TenantID) (list []*ci.Variable) {
	s.v.t.variables.ascend(variableKey(tenant, "", ""), func(_ string, v *ci.Variable) bool {
		if v.Tenant == tenant {
			list = append(list, v)
		}
		return v.Tenant == tenant
	})
	return list
}

// Values returns ci.Run.Vars for the names of ci.Workflow.Vars. It omits those that are not set.
// The variables of the run's link, if it has one, hide the tenant's.
func (s Variables) Values(tenant ci.TenantID, link ci.LinkKey, names []string) (values map[string]string) {
	if len(names) == 0 {
		return nil
	}
	all := slices.Contains(names, ci.AllNames)
	for _, v := range s.List(tenant) {
		if v.Link != "" && v.Link != link {
			continue
		}
		if all || slices.Contains(names, v.Name) {
			if values == nil {
				values = map[string]string{}
			}
			values[v.Name] = v.Value
		}
	}
	return values
}
