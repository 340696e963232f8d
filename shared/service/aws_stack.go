package service

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits of resource types and their stacks.
const (
	MaxTemplateSize   = 51200 // CloudFormation's limit for a template in a request
	MaxResourceTypes  = 100
	MaxStacks         = 200 // of a tenant, including those that failed
	MaxStackParams    = 50
	MaxStackParamSize = 256
	// StackTimeout is how much longer a rollout may wait if it has stacks. A database takes many minutes.
	StackTimeout = time.Hour
)

// StackRequest is an entry of `resources` whose type an administrator has published.
type StackRequest struct {
	Name   string
	Type   string
	Params map[string]string `json:",omitempty"`
}

// ResourceType is a CloudFormation template from which tenants may create stacks.
type ResourceType struct {
	Name        string
	Description string `json:",omitempty"`
	Template    string
	// Params are the parameters that a service file may set, by name.
	Params []StackParam `json:",omitempty"`
	// Fixed are the administrator's values for other parameters.
	Fixed   map[string]string `json:",omitempty"`
	Outputs []string          `json:",omitempty"`
	// Policy is what the service may do. Its resources start with ${OUTPUT}.
	Policy []Grant `json:",omitempty"`
	// Limit is the maximum number of stacks of one tenant.
	Limit int
	// Tenants, unless empty, are the only ones that may use the type.
	Tenants     []ci.TenantID `json:",omitempty"`
	PublishedAt time.Time
	// FixedIn replaces values of Fixed, by environment. IDs such as a security group's differ between accounts.
	FixedIn map[string]map[string]string `json:",omitempty"`
}

// StackParam is a template parameter that a service file may set.
type StackParam struct {
	Name        string
	Description string   `json:",omitempty"`
	Default     *string  `json:",omitempty"`
	Values      []string `json:",omitempty"`
	Number      bool     `json:",omitempty"`
	Min         *float64 `json:",omitempty"`
	Max         *float64 `json:",omitempty"`
}

// Grant is a statement of an IAM policy that allows actions.
type Grant struct {
	Actions   []string
	Resources []string
}

// In returns the type with the fixed values that apply in an environment.
func (t *ResourceType) In(environment string) *ResourceType {
	if len(t.FixedIn) == 0 {
		return t
	}
	local := *t
	local.FixedIn = nil
	local.Fixed = map[string]string{}
	maps.Copy(local.Fixed, t.Fixed)
	maps.Copy(local.Fixed, t.FixedIn[environment])
	return &local
}

// Offered reports whether a tenant may use the type.
func (t *ResourceType) Offered(tenant ci.TenantID) bool {
	return len(t.Tenants) == 0 || slices.Contains(t.Tenants, tenant)
}

// CheckParams returns why a service file's values are refused, or nil.
func (t *ResourceType) CheckParams(values map[string]string) error {
	var names []string
	for i := range t.Params {
		p := &t.Params[i]
		names = append(names, p.Name)
		if value, set := values[p.Name]; set {
			if problem := p.check(value); problem != "" {
				return ci.Errorf(ci.Invalid, "parameter %s %s, and is %q", p.Name, problem, value)
			}
		} else if p.Default == nil {
			return ci.Errorf(ci.Invalid, "type %s needs the parameter %s under params", t.Name, p.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if len(names) == 0 {
			return ci.Errorf(ci.Invalid, "type %s takes no parameters; remove %s", t.Name, name)
		} else if !slices.Contains(names, name) {
			return ci.Errorf(ci.Invalid, "type %s does not let you set %s; it takes %s", t.Name, name, strings.Join(names, ", "))
		}
	}
	return nil
}

var decimal = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)

func (p *StackParam) check(value string) string {
	number, _ := strconv.ParseFloat(value, 64) // used only if it is a decimal
	switch {
	case len(p.Values) > 0 && !slices.Contains(p.Values, value):
		return "must be one of " + strings.Join(p.Values, ", ")
	case p.Number && !decimal.MatchString(value):
		return "must be a number"
	case p.Number && p.Min != nil && number < *p.Min:
		return "must be at least " + strconv.FormatFloat(*p.Min, 'f', -1, 64)
	case p.Number && p.Max != nil && number > *p.Max:
		return "must be at most " + strconv.FormatFloat(*p.Max, 'f', -1, 64)
	// CloudFormation resolves {{resolve:...}} in a value, also one that is joined from several, with its own permissions.
	case len(p.Values) == 0 && (strings.ContainsAny(value, "{}") || strings.ContainsFunc(value, unicode.IsControl)):
		return "cannot contain braces or control characters"
	}
	return ""
}

// Digest identifies what a stack of the type with the given values consists of.
func (t *ResourceType) Digest(values map[string]string) string {
	parts := []string{t.Template}
	for _, m := range []map[string]string{t.Fixed, values} {
		for _, name := range slices.Sorted(maps.Keys(m)) {
			parts = append(parts, name, m[name])
		}
	}
	return digest(26, parts...)
}

// StackKey identifies the stack of a resource. The sandboxes of a service share one.
type StackKey struct {
	Tenant      ci.TenantID
	Environment string
	Service     string
	Sandboxes   bool `json:",omitempty"`
	Resource    string
}

// StackKeyOf returns the key of one of a deployment's resources.
func StackKeyOf(d *Deployment, resource string) StackKey {
	return StackKey{d.Tenant, d.Key.Environment, d.Key.Service, d.Key.Sandbox != "", resource}
}

// String returns ENVIRONMENT/SERVICE/RESOURCE, with /sandboxes before the resource for that of sandboxes.
func (k StackKey) String() string {
	if k.Sandboxes {
		return k.Environment + "/" + k.Service + "/sandboxes/" + k.Resource
	}
	return k.Environment + "/" + k.Service + "/" + k.Resource
}

// Serves reports whether the stack belongs to a service.
func (k StackKey) Serves(s *Service) bool {
	return k == StackKey{s.Tenant, s.Key.Environment, s.Key.Service, s.Key.Sandbox != "", k.Resource}
}

// Name returns the stack's name in CloudFormation. Data is found by it, so it must never change.
func (k StackKey) Name(cluster string) string {
	return "slipway-svc-" + digest(16, cluster, string(k.Tenant), k.String()) + "-" + k.Resource
}

// Stack is the CloudFormation stack of a resource. It outlives its service.
type Stack struct {
	Name    string
	Key     StackKey
	Type    string
	Version uint64 // increases with every change

	// Created is set once the stack has existed. From then on a missing stack is an error, and is never replaced by an empty one.
	Created bool `json:",omitempty"`
	// Applied is the ResourceType.Digest of the last change that succeeded, and Params are its service file's values.
	Applied string            `json:",omitempty"`
	Params  map[string]string `json:",omitempty"`
	Outputs map[string]string `json:",omitempty"`
	Grants  []Grant           `json:",omitempty"`

	Change   *StackChange `json:",omitempty"`
	Deleting bool         `json:",omitempty"`
	// Status is CloudFormation's last status, such as CREATE_IN_PROGRESS.
	Status string `json:",omitempty"`
	// Error says why the last change failed, or why the current one is being retried.
	Error string `json:",omitempty"`
	// FailedFor is the ID of the deployment whose change failed.
	FailedFor string `json:",omitempty"`
	UpdatedAt time.Time
	Location  AWSLocation `json:",omitzero"`
}

// StackChange is a creation or update in progress.
type StackChange struct {
	Deployment string // ID
	Type       ResourceType
	Params     map[string]string `json:",omitempty"`
	// Sent is set once CloudFormation has accepted it.
	Sent bool `json:",omitempty"`
}

// State returns creating, updating, deleting, failed or ready.
func (s *Stack) State() string {
	switch {
	case s.Deleting:
		return "deleting"
	case s.Change != nil && s.Created:
		return "updating"
	case s.Change != nil:
		return "creating"
	case s.Error != "":
		return "failed"
	}
	return "ready"
}

var wordStart = regexp.MustCompile(`([a-z0-9])([A-Z])|([A-Z])([A-Z][a-z])`)

// OutputVariable returns the variable of a stack's output: QueueUrl of the resource user-events is USER_EVENTS_QUEUE_URL.
func OutputVariable(resource, output string) string {
	return strings.ToUpper(strings.ReplaceAll(resource, "-", "_") + "_" + wordStart.ReplaceAllString(output, "${1}${3}_${2}${4}"))
}

// BuiltInResourceTypes returns the types that need no template.
func BuiltInResourceTypes() []string { return []string{"s3", "postgres", "redis"} }

// MergeGrants joins the statements that have the same actions, because STS limits a policy's length. The result is sorted.
func MergeGrants(grants []Grant) (merged []Grant) {
	for _, g := range grants {
		i := slices.IndexFunc(merged, func(o Grant) bool { return slices.Equal(o.Actions, g.Actions) })
		if i < 0 {
			i, merged = len(merged), append(merged, Grant{Actions: g.Actions})
		}
		all := slices.Concat(merged[i].Resources, g.Resources)
		slices.Sort(all)
		merged[i].Resources = slices.Compact(all)
	}
	slices.SortFunc(merged, func(a, b Grant) int { return slices.Compare(a.Actions, b.Actions) })
	return merged
}
