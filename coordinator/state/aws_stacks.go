package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[PublishResourceType](4)
	addOp[RemoveResourceType](4)
	addOp[ChangeStack](4)
	addOp[RecordStack](4)
	addOp[DeleteStack](4)
}

// StacksTable is the table of stacks in Changes.Tables.
const StacksTable = "stack"

var resourceTypeTable = register(tableSpec[string, *service.ResourceType]{
	name: "resource_type", field: func(t *tables) **table[string, *service.ResourceType] { return &t.resourceTypes },
	less: cmp.Less[string], key: func(r *service.ResourceType) string { return r.Name },
})

var stackTable = register(tableSpec[string, *service.Stack]{
	name: StacksTable, field: func(t *tables) **table[string, *service.Stack] { return &t.stacks },
	less: cmp.Less[string], key: func(s *service.Stack) string { return s.Name }, watched: true,
})

// Stacks reads resource types and the stacks that were created from them.
type Stacks struct{ v *View }

// StacksOf returns the stacks of a view.
func StacksOf(v *View) Stacks { return Stacks{v} }

// Types returns all resource types by name.
func (s Stacks) Types() []*service.ResourceType { return rowsOf(s.v.t.resourceTypes) }

// Type returns a resource type, or nil.
func (s Stacks) Type(name string) *service.ResourceType {
	t, _ := s.v.t.resourceTypes.get(name)
	return t
}

// All returns the stacks of all tenants.
func (s Stacks) All() []*service.Stack { return rowsOf(s.v.t.stacks) }

// Get returns a stack, or nil.
func (s Stacks) Get(k service.StackKey) *service.Stack {
	stack, _ := s.v.t.stacks.get(k.Name(s.v.Cluster().ID))
	return stack
}

// Ready reports whether a stack is as a deployment needs it. A rollback or restart takes the stack as it
// is, so that it does not depend on CloudFormation.
func (s Stacks) Ready(d *service.Deployment, r service.StackRequest) bool {
	stack, kind := s.Get(service.StackKeyOf(d, r.Name)), s.Type(r.Type)
	switch {
	case stack == nil || stack.Deleting || stack.Type != r.Type:
		return false
	case d.Kind != service.KindDeploy:
		return stack.Created
	}
	return stack.Change == nil && kind != nil && stack.Applied == kind.In(d.Key.Environment).Digest(r.Params)
}

// Wait says which stack a deployment waits for, or returns "".
func (s Stacks) Wait(d *service.Deployment) string {
	for _, r := range d.Config.Stacks {
		if s.Ready(d, r) {
			continue
		}
		why := "CloudFormation is preparing resource " + r.Name
		if stack := s.Get(service.StackKeyOf(d, r.Name)); stack != nil && stack.Change != nil && cmp.Or(stack.Error, stack.Status) != "" {
			why += ": " + cmp.Or(stack.Error, stack.Status)
		}
		return why
	}
	return ""
}

// admit refuses the resources that a deployment cannot get.
func (s Stacks) admit(d *service.Deployment) error {
	owners := map[string]string{} // of variables
	for _, db := range d.Config.Databases {
		for _, suffix := range []string{"URL", "HOST", "PORT", "PASSWORD", "USER", "NAME"} {
			owners[db.Variable(suffix)] = db.Name
		}
	}
	for _, r := range d.Config.Stacks {
		if s.Ready(d, r) && d.Kind != service.KindDeploy {
			continue
		}
		if err := s.admitOne(d, r); err != nil {
			return ci.FieldErrorf(ci.KindOf(err), "resources", "resource %s: %v", r.Name, err)
		}
		for _, output := range s.Type(r.Type).Outputs {
			variable := service.OutputVariable(r.Name, output)
			if other, taken := owners[variable]; taken {
				return ci.FieldErrorf(ci.Invalid, "resources", "resources %s and %s would both set %s; rename one", other, r.Name, variable)
			}
			owners[variable] = r.Name
		}
	}
	return nil
}

func (s Stacks) admitOne(d *service.Deployment, r service.StackRequest) error {
	kind, stack := s.Type(r.Type), s.Get(service.StackKeyOf(d, r.Name))
	switch {
	case kind == nil || !kind.Offered(d.Tenant):
		known := service.BuiltInResourceTypes()
		for _, t := range s.Types() {
			if t.Offered(d.Tenant) {
				known = append(known, t.Name)
			}
		}
		return ci.Errorf(ci.NotFound, "tenant %s has no resource type %q; use one of %s, or ask an administrator to run `slipway resource type publish`",
			d.Tenant, r.Type, strings.Join(known, ", "))
	case stack != nil && stack.Deleting:
		return ci.Errorf(ci.Conflict, "its stack is being deleted; try again when it is gone")
	case stack != nil && stack.Type != r.Type && exists(stack):
		return ci.Errorf(ci.Conflict, "it already exists with the type %s; give the new resource another name", stack.Type)
	}
	if err := kind.CheckParams(r.Params); err != nil || stack != nil && exists(stack) {
		return err
	}
	all, ofType := 0, 0
	for _, other := range s.All() {
		if other.Key.Tenant == d.Tenant && other != stack {
			if all++; other.Type == r.Type && exists(other) {
				ofType++
			}
		}
	}
	const remedy = "an administrator can delete unused ones with `slipway resource rm`"
	switch {
	case ofType >= kind.Limit:
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d resources of type %s; %s", d.Tenant, kind.Limit, r.Type, remedy)
	case all >= service.MaxStacks:
		return ci.Errorf(ci.Exhausted, "tenant %s has reached the limit of %d stacks; %s", d.Tenant, service.MaxStacks, remedy)
	}
	return nil
}

// exists reports whether a stack has, or is about to have, resources in AWS.
func exists(s *service.Stack) bool { return s.Created || s.Change != nil }

// of returns the stacks of a deployment that have been created, in the order of its resources.
func (s Stacks) of(d *service.Deployment) (stacks []*service.Stack) {
	for _, r := range d.Config.Stacks {
		if stack := s.Get(service.StackKeyOf(d, r.Name)); stack != nil && stack.Created {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// addEnv adds the outputs of a deployment's stacks. It replaces no variable.
func (s Stacks) addEnv(env map[string]string, d *service.Deployment) {
	for _, stack := range s.of(d) {
		for _, output := range slices.Sorted(maps.Keys(stack.Outputs)) {
			name := service.OutputVariable(stack.Key.Resource, output)
			if _, set := env[name]; !set && d.Config.Secrets[name] == "" {
				env[name] = stack.Outputs[output]
			}
		}
		if len(stack.Grants) > 0 {
			env[service.CredentialsVariable] = service.CredentialsPath
		}
	}
}

// Users returns the services that run with a stack or are rolling out with it.
func (s Stacks) Users(k service.StackKey) (users []*service.Service) {
	for _, candidate := range s.v.ServicesOf(k.Tenant) {
		if k.Serves(candidate) && slices.ContainsFunc(liveDeployments(s.v, candidate), func(d *service.Deployment) bool {
			return slices.ContainsFunc(d.Config.Stacks, func(r service.StackRequest) bool { return r.Name == k.Resource })
		}) {
			users = append(users, candidate)
		}
	}
	return users
}

// PublishResourceType creates or replaces a resource type. Existing stacks follow at their next deployment.
type PublishResourceType struct{ Type service.ResourceType }

// Name returns "resource_type.publish".
func (*PublishResourceType) Name() string { return "resource_type.publish" }

func (o *PublishResourceType) apply(x *tx) error {
	t := o.Type
	if err := service.CheckName("resource type", t.Name); err != nil {
		return err
	}
	old := StacksOf(x.view()).Type(t.Name)
	switch {
	case slices.Contains(service.BuiltInResourceTypes(), t.Name):
		return ci.FieldErrorf(ci.Invalid, "name", "%s is a built-in resource type; choose another name", t.Name)
	case t.Limit < 1 || t.Limit > service.MaxStacks:
		return ci.FieldErrorf(ci.Invalid, "limit", "the limit must be from 1 to %d", service.MaxStacks)
	case old == nil && x.t.resourceTypes.len() >= service.MaxResourceTypes:
		return ci.Errorf(ci.Exhausted, "the cluster has reached the limit of %d resource types", service.MaxResourceTypes)
	}
	for _, tenant := range t.Tenants {
		if x.view().Tenant(tenant) == nil {
			return ci.FieldErrorf(ci.NotFound, "tenants", "there is no tenant %q", tenant)
		}
	}
	for _, environment := range slices.Sorted(maps.Keys(t.FixedIn)) {
		if x.view().Environment(environment) == nil {
			return noEnvironment(environment)
		}
	}
	t.PublishedAt = x.stamp.Wall
	x.t.resourceTypes.put(t.Name, &t)
	x.touchStackRollouts()
	x.record(ci.AuditEntry{Before: describeType(old), After: describeType(&t)}, true)
	return nil
}

func describeType(t *service.ResourceType) string {
	if t == nil {
		return ""
	}
	text := fmt.Sprintf("%s, digest %s, limit %d", t.Name, t.Digest(nil), t.Limit)
	if len(t.Tenants) > 0 {
		text += fmt.Sprint(", tenants ", t.Tenants)
	}
	for _, environment := range slices.Sorted(maps.Keys(t.FixedIn)) {
		text += fmt.Sprintf(", digest %s in %s", t.In(environment).Digest(nil), environment)
	}
	return text
}

// touchStackRollouts wakes the rollouts whose stacks a change of a type may have outdated.
func (x *tx) touchStackRollouts() {
	v := x.view()
	for _, s := range v.Services() {
		if d := v.Deployment(s.Key, s.Target); d != nil && len(d.Config.Stacks) > 0 {
			x.changes.touchService(s.Key)
		}
	}
}

// RemoveResourceType withdraws a type that has no stacks.
type RemoveResourceType struct{ Type string }

// Name returns "resource_type.remove".
func (*RemoveResourceType) Name() string { return "resource_type.remove" }

func (o *RemoveResourceType) apply(x *tx) error {
	stacks := StacksOf(x.view())
	old := stacks.Type(o.Type)
	if old == nil {
		return ci.FieldErrorf(ci.NotFound, "name", "there is no resource type %q; see `slipway resource type ls`", ci.Cut(o.Type, 100))
	}
	for _, s := range stacks.All() {
		if s.Type == o.Type && exists(s) {
			return ci.Errorf(ci.Conflict, "resource %s has the type %s; delete it first with `slipway resource rm`", s.Key, o.Type)
		}
	}
	x.t.resourceTypes.delete(o.Type)
	x.touchStackRollouts()
	x.record(ci.AuditEntry{Before: describeType(old)}, true)
	return nil
}

// ChangeStack begins to create or update a stack for a service's rollout.
type ChangeStack struct {
	Key        service.Key
	Deployment int
	Resource   string
}

// Name returns "stack.change".
func (*ChangeStack) Name() string { return "stack.change" }

func (o *ChangeStack) apply(x *tx) error {
	_, d, err := x.deployment(o.Key, o.Deployment)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(d.Config.Stacks, func(r service.StackRequest) bool { return r.Name == o.Resource })
	if i < 0 {
		return ci.Errorf(ci.NotFound, "deployment %d of %s has no resource %s", d.Number, d.Key, o.Resource)
	}
	stacks, r, key := StacksOf(x.view()), d.Config.Stacks[i], service.StackKeyOf(d, o.Resource)
	s := *cmp.Or(stacks.Get(key), &service.Stack{Name: key.Name(x.t.meta.Cluster.ID), Key: key})
	if d.Phase.Terminal() || s.Change != nil || stacks.Ready(d, r) {
		return nil
	}
	if err := stacks.admitOne(d, r); err != nil {
		return err
	}
	s.Type, s.Status, s.Error, s.FailedFor = r.Type, "", "", ""
	s.Location = AWSAccountOf(x.view(), key.Environment).Location()
	s.Change = &service.StackChange{Deployment: d.ID, Type: *stacks.Type(r.Type).In(key.Environment), Params: r.Params}
	x.putStack(&s)
	after := fmt.Sprintf("%s: %s, stack %s", key, describeType(&s.Change.Type), s.Name)
	for _, name := range slices.Sorted(maps.Keys(r.Params)) {
		after += fmt.Sprintf(", %s=%q", name, r.Params[name])
	}
	x.record(ci.AuditEntry{Tenant: d.Tenant, SHA: x.view().Release(d.Release).Source.SHA, After: ci.Cut(after, service.MaxMessage)}, true)
	return nil
}

func (x *tx) putStack(s *service.Stack) {
	s.Version++
	s.UpdatedAt = x.stamp.Wall
	x.t.stacks.put(s.Name, s)
	for _, user := range StacksOf(x.view()).Users(s.Key) {
		x.changes.touchService(user.Key)
	}
}

// RecordStack stores what the leader has learned from CloudFormation, if the stack is still at its Version.
type RecordStack struct {
	Stack service.Stack
	// Gone completes a deletion.
	Gone bool `json:",omitempty"`
}

// Name returns "stack.record".
func (*RecordStack) Name() string { return "stack.record" }

func (o *RecordStack) apply(x *tx) error {
	s := o.Stack
	old, ok := x.t.stacks.get(s.Name)
	if !ok || old.Version != s.Version {
		return ci.Errorf(ci.Conflict, "stack %s has changed", s.Name)
	}
	if o.Gone {
		x.t.stacks.delete(s.Name)
	} else {
		x.putStack(&s)
	}
	if o.Gone || old.State() != s.State() {
		outcome := s.State()
		if o.Gone {
			outcome = "deleted"
		}
		x.record(ci.AuditEntry{Tenant: s.Key.Tenant, After: s.Key.String() + ": " + outcome, Reason: s.Error}, true)
	}
	return nil
}

// DeleteStack deletes a stack that no service uses. Its template decides which data is retained.
type DeleteStack struct{ Key service.StackKey }

// Name returns "stack.delete".
func (*DeleteStack) Name() string { return "stack.delete" }

func (o *DeleteStack) apply(x *tx) error {
	stacks := StacksOf(x.view())
	old := stacks.Get(o.Key)
	switch {
	case old == nil:
		return ci.FieldErrorf(ci.NotFound, "resource", "there is no resource %s; see `slipway resource ls`", o.Key)
	case old.Deleting:
		return nil
	case old.Change != nil && old.Error == "": // one that keeps failing must not block the deletion
		return ci.Errorf(ci.Conflict, "resource %s is %s; wait for that to end", o.Key, old.State())
	}
	if users := stacks.Users(o.Key); len(users) > 0 {
		return ci.Errorf(ci.Conflict, "resource %s is in use by %s; deploy a release without it, or remove the service", o.Key, users[0].Key)
	}
	s := *old
	s.Deleting, s.Change, s.Applied, s.Status, s.Error = true, nil, "", "", ""
	x.putStack(&s)
	x.record(ci.AuditEntry{Tenant: s.Key.Tenant, Before: fmt.Sprintf("%s: %s, stack %s", s.Key, s.Type, s.Name)}, true)
	return nil
}
