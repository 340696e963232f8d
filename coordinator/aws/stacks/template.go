// Package stacks creates the AWS resources of services from the CloudFormation templates that administrators publish.
package stacks

import (
	"embed"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

//go:embed templates/*.yaml
var templates embed.FS

// shipped returns the template that comes with Slipway for a type.
func shipped(name string) (string, error) {
	text, err := templates.ReadFile("templates/" + name + ".yaml")
	if err != nil {
		return "", ci.FieldErrorf(ci.Invalid, "template", "pass a template with --template; only sqs, dynamodb and rds-postgres come with one")
	}
	return string(text), nil
}

// Parse reads a CloudFormation template in YAML or JSON. Fixed holds the administrator's values for parameters.
// It refuses a template in which a tenant's parameters could change permissions.
func Parse(text string, fixed map[string]string) (*service.ResourceType, error) {
	if len(text) > service.MaxTemplateSize {
		return nil, ci.FieldErrorf(ci.Invalid, "template", "the template has %d bytes, and the limit is %d", len(text), service.MaxTemplateSize)
	}
	var doc yaml.Node
	if err := yaml.Unmarshal([]byte(text), &doc); err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "template", "cannot read the template: %v", err)
	}
	if len(doc.Content) == 0 || child(doc.Content[0], "Resources") == nil {
		return nil, ci.FieldErrorf(ci.Invalid, "template", "this is not a CloudFormation template: it has no Resources")
	}
	root := doc.Content[0]
	if err := checkSyntax(root); err != nil {
		return nil, err
	}
	t := &service.ResourceType{Template: text, Fixed: fixed, Description: scalar(child(root, "Description"))}
	for key := range pairs(child(root, "Outputs")) {
		t.Outputs = append(t.Outputs, key.Value)
	}
	own := child(child(root, "Metadata"), "Slipway")
	if err := onlyKeys(own, "Metadata.Slipway", "Parameters", "Policy"); err != nil {
		return nil, err
	}
	if err := readParams(t, child(root, "Parameters"), child(own, "Parameters")); err != nil {
		return nil, err
	}
	if err := readPolicy(t, child(own, "Policy")); err != nil {
		return nil, err
	}
	return t, checkUses(t, root)
}

func errorAt(n *yaml.Node, format string, args ...any) error {
	return ci.FieldErrorf(ci.Invalid, "template", "line %d, column %d: %s", n.Line, n.Column, fmt.Sprintf(format, args...))
}

// checkSyntax refuses what would make CloudFormation read another template than checkUses does.
func checkSyntax(n *yaml.Node) error {
	if n.Kind == yaml.AliasNode {
		return errorAt(n, "CloudFormation does not support YAML aliases")
	}
	if n.Tag == "!Transform" {
		return errorAt(n, "transforms are not supported, because their result cannot be checked")
	}
	seen := map[string]bool{}
	for key := range pairs(n) {
		switch name := key.Value; {
		case name == "Transform" || name == "Fn::Transform" || strings.HasPrefix(name, "Fn::ForEach"):
			return errorAt(key, "transforms are not supported, because their result cannot be checked")
		case seen[name] || name == "<<":
			return errorAt(key, "the key %s is repeated or merged", name)
		}
		seen[key.Value] = true
	}
	for _, c := range n.Content {
		if err := checkSyntax(c); err != nil {
			return err
		}
	}
	return nil
}

func readParams(t *service.ResourceType, declared, allowed *yaml.Node) error {
	for _, name := range slices.Sorted(maps.Keys(t.Fixed)) {
		if n := child(declared, name); n == nil {
			return ci.FieldErrorf(ci.Invalid, "set", "the template has no parameter %s", ci.Cut(name, 100))
		} else if strings.EqualFold(scalar(child(n, "NoEcho")), "true") {
			return errorAt(n, "Slipway does not store the secret parameter %s; use a dynamic reference to Secrets Manager", name)
		}
	}
	var open []string
	for _, item := range items(allowed) {
		if child(declared, item.Value) == nil {
			return errorAt(item, "the template has no parameter %s", item.Value)
		}
		open = append(open, item.Value)
	}
	for key, n := range pairs(declared) {
		var p struct {
			Type        string   `yaml:"Type"`
			Description string   `yaml:"Description"`
			Default     *string  `yaml:"Default"`
			Values      []string `yaml:"AllowedValues"`
			NoEcho      string   `yaml:"NoEcho"`
		}
		if err := n.Decode(&p); err != nil {
			return errorAt(n, "cannot read parameter %s: %v", key.Value, err)
		}
		_, fixed := t.Fixed[key.Value]
		switch {
		case fixed:
		case !slices.Contains(open, key.Value) && p.Default == nil:
			return errorAt(key, "parameter %s has no value; pass --set %[1]s=VALUE, or list it under Metadata.Slipway.Parameters", key.Value)
		case !slices.Contains(open, key.Value):
		case p.Type != "String" && p.Type != "Number" || strings.EqualFold(p.NoEcho, "true"):
			return errorAt(key, "a service file can set only parameters of type String or Number without NoEcho, which %s is not", key.Value)
		default:
			t.Params = append(t.Params, service.StackParam{
				Name: key.Value, Description: p.Description, Default: p.Default, Values: p.Values, Number: p.Type == "Number",
				Min: number(child(n, "MinValue")), Max: number(child(n, "MaxValue")),
			})
		}
	}
	return nil
}

var (
	iamAction = regexp.MustCompile(`^[a-z0-9-]+:[A-Za-z0-9*]+$`)
	// policyResource matches an output with an optional suffix, such as ${Arn}/index/*.
	policyResource = regexp.MustCompile(`^\$\{([A-Za-z0-9]+)\}([/:][^$]*)?$`)
)

func readPolicy(t *service.ResourceType, statements *yaml.Node) error {
	for _, statement := range items(statements) {
		if err := onlyKeys(statement, "a statement of the policy", "Action", "Resource"); err != nil {
			return err
		}
		var g service.Grant
		for _, n := range items(child(statement, "Action")) {
			if !iamAction.MatchString(n.Value) {
				return errorAt(n, "%q is not an IAM action such as sqs:SendMessage", n.Value)
			}
			g.Actions = append(g.Actions, n.Value)
		}
		for _, n := range items(child(statement, "Resource")) {
			if m := policyResource.FindStringSubmatch(n.Value); m == nil || !slices.Contains(t.Outputs, m[1]) {
				return errorAt(n, "a resource of the policy must start with an output of the template that is an ARN, as in \"${Arn}\"")
			}
			g.Resources = append(g.Resources, n.Value)
		}
		if len(g.Actions) == 0 || len(g.Resources) == 0 {
			return errorAt(statement, "a statement of the policy needs Action and Resource")
		}
		t.Policy = append(t.Policy, g)
	}
	return nil
}

// resolvePolicy fills a policy with the outputs of a stack.
func resolvePolicy(policy []service.Grant, outputs map[string]string) (grants []service.Grant, err error) {
	for _, statement := range policy {
		g := service.Grant{Actions: statement.Actions}
		for _, resource := range statement.Resources {
			m := policyResource.FindStringSubmatch(resource)
			arn, exists := outputs[m[1]]
			if !exists { // it has a condition
				continue
			}
			if !strings.HasPrefix(arn, "arn:") || strings.ContainsAny(arn, "*?$") {
				return nil, ci.Errorf(ci.Invalid, "the policy needs an ARN without wildcards, and output %s is %q", m[1], ci.Cut(arn, 200))
			}
			g.Resources = append(g.Resources, arn+m[2])
		}
		if len(g.Resources) > 0 {
			grants = append(grants, g)
		}
	}
	return grants, nil
}
