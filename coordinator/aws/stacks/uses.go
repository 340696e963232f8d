package stacks

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

var (
	// sensitiveType and sensitiveKey match the resources and properties that grant access, run code or name other objects.
	sensitiveType = regexp.MustCompile(`^AWS::(IAM|CloudFormation|SSO)::|^Custom::|(Policy|Permission|Grant)$`)
	sensitiveKey  = regexp.MustCompile(
		`(?i)polic(y|ies)|role|arns?$|principal|acl$|kms|ids?$|identifier|snapshot|source|code|userdata|importvalue|endpoint|ur[il]s?$`)
	// physicalName matches the properties that name a resource, and so decide the ARN that a policy grants.
	physicalName = regexp.MustCompile(`Name$`)
)

// smallNumber bounds the numbers that cannot be an account ID.
const smallNumber = 1e9

// checkUses refuses a template that puts a tenant's free text where it could widen permissions. A parameter
// with AllowedValues or a small range selects among the administrator's choices, and may stand anywhere.
func checkUses(t *service.ResourceType, root *yaml.Node) error {
	for _, p := range t.Params {
		if len(p.Values) > 0 || p.Number && p.Max != nil && *p.Max < smallNumber {
			continue
		}
		u := uses{p.Name}
		for name, resource := range pairs(child(root, "Resources")) {
			where := ""
			if kind := scalar(child(resource, "Type")); sensitiveType.MatchString(kind) {
				where = "resource " + name.Value + " of type " + kind
			}
			if err := cmp.Or(u.check(resource, where), u.checkNames(child(resource, "Properties"))); err != nil {
				return err
			}
		}
		for name, output := range pairs(child(root, "Outputs")) {
			where := ""
			if inPolicy(t, name.Value) {
				where = "output " + name.Value + ", which the policy uses"
			}
			if err := u.check(output, where); err != nil {
				return err
			}
		}
	}
	return nil
}

func inPolicy(t *service.ResourceType, output string) bool {
	return slices.ContainsFunc(t.Policy, func(g service.Grant) bool {
		return slices.ContainsFunc(g.Resources, func(r string) bool { return strings.HasPrefix(r, "${"+output+"}") })
	})
}

// uses finds the references to one parameter.
type uses struct{ param string }

// check refuses a reference below n if where names a sensitive place, or n contains one.
func (u uses) check(n *yaml.Node, where string) error {
	if where == "" && (n.Tag == "!ImportValue" || isFunction(n) && hasLookup(n)) {
		where = "a lookup of another value"
	}
	if where != "" && u.refers(n) {
		return errorAt(n, "tenants can set parameter %s to any text, so it cannot be used in %s; give it AllowedValues, or fix it with --set",
			u.param, where)
	}
	for i, c := range n.Content {
		inner := where
		if n.Kind == yaml.MappingNode && i%2 == 1 && where == "" && sensitiveKey.MatchString(n.Content[i-1].Value) {
			inner = n.Content[i-1].Value
		}
		if err := u.check(c, inner); err != nil {
			return err
		}
	}
	return nil
}

// checkNames refuses free text in a resource's own name, unless that starts with the stack's.
func (u uses) checkNames(properties *yaml.Node) error {
	for key, value := range pairs(properties) {
		scoped := strings.HasPrefix(cmp.Or(scalar(child(value, "Fn::Sub")), value.Value), "${AWS::StackName}-")
		if physicalName.MatchString(key.Value) && key.Value != "DisplayName" && key.Value != "DBName" && !scoped {
			if err := u.check(value, key.Value+", unless that starts with ${AWS::StackName}-"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (u uses) refers(n *yaml.Node) bool {
	if n.Kind != yaml.ScalarNode {
		return scalar(child(n, "Ref")) == u.param
	}
	return n.Tag == "!Ref" && n.Value == u.param || strings.Contains(strings.ReplaceAll(n.Value, " ", ""), "${"+u.param+"}")
}

func isFunction(n *yaml.Node) bool {
	return n.Tag == "!Sub" || n.Tag == "!Join" || child(n, "Fn::Sub") != nil || child(n, "Fn::Join") != nil
}

// hasLookup reports whether text below n builds a dynamic reference or an ARN.
func hasLookup(n *yaml.Node) bool {
	return strings.Contains(n.Value, "{{") || strings.HasPrefix(n.Value, "arn:") || slices.ContainsFunc(n.Content, hasLookup)
}

// pairs yields the keys and values of a mapping, and nothing for another node or nil.
func pairs(n *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		if n == nil || n.Kind != yaml.MappingNode {
			return
		}
		for i := 0; i+1 < len(n.Content) && yield(n.Content[i], n.Content[i+1]); i += 2 {
		}
	}
}

func child(n *yaml.Node, name string) *yaml.Node {
	for key, value := range pairs(n) {
		if key.Value == name {
			return value
		}
	}
	return nil
}

// items returns the items of a list, or the node itself.
func items(n *yaml.Node) []*yaml.Node {
	switch {
	case n == nil:
		return nil
	case n.Kind == yaml.SequenceNode:
		return n.Content
	}
	return []*yaml.Node{n}
}

func scalar(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	return n.Value
}

func number(n *yaml.Node) *float64 {
	if f, err := strconv.ParseFloat(scalar(n), 64); err == nil && f > -1e18 && f < 1e18 {
		return &f
	}
	return nil
}

func onlyKeys(n *yaml.Node, what string, known ...string) error {
	if n != nil && n.Kind != yaml.MappingNode {
		return errorAt(n, "%s must be a mapping with %s", what, strings.Join(known, " and "))
	}
	for key := range pairs(n) {
		if !slices.Contains(known, key.Value) {
			return errorAt(key, "unknown key %s in %s; it takes %s", key.Value, what, strings.Join(known, " and "))
		}
	}
	return nil
}
