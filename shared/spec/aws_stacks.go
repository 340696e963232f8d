package spec

import (
	"maps"
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	stackKeys = keySet{
		what: "a resource from a template", known: words(`type params environments`),
		hints: map[string]string{"parameters": "did you mean params?"},
	}
	stackOverrideKeys = keySet{what: "the environment of a resource", known: words(`params`), hints: stackKeys.hints}
	stackParam        = lazyregexp.New(`^[A-Za-z0-9]{1,255}$`)
)

// stack reads a resource whose type an administrator has published. n is its type or its mapping.
func (r *serviceReader) stack(name string, n, kind *yaml.Node, base *draft, drafts []*draft) {
	request := service.StackRequest{Name: name}
	request.Type, _ = r.label(kind, "resource type")
	var m, overrides *mapping
	if n.Kind == yaml.MappingNode {
		m = r.mapping(n, stackKeys)
	}
	request.Params = r.stackParams(m, nil)
	if v := m.at("environments"); v != nil {
		overrides = r.pairs(v, "environments")
	}
	for _, d := range append([]*draft{base}, drafts...) {
		own := request
		if v := overrides.at(d.name); v != nil && d != base {
			own.Params = r.stackParams(r.mapping(v, stackOverrideKeys), request.Params)
		}
		d.Config.Stacks = append(slices.Clip(d.Config.Stacks), own)
	}
	if overrides == nil {
		return
	}
	for _, environment := range overrides.list {
		if !slices.ContainsFunc(drafts, func(d *draft) bool { return d.name == environment }) {
			r.errorf(overrides.keys[environment], codeValue, "list it under the top-level key environments",
				"resource %s has parameters for %s, which the file does not list", name, short(environment))
		}
	}
}

// stackParams reads params over the inherited ones.
func (r *serviceReader) stackParams(m *mapping, inherited map[string]string) map[string]string {
	if m.at("params") == nil {
		return inherited
	}
	params := r.pairs(m.at("params"), "params")
	if params == nil || len(params.list) == 0 {
		return inherited
	}
	values := map[string]string{}
	maps.Copy(values, inherited)
	for _, key := range params.list {
		switch v := params.vals[key]; {
		case !stackParam.MatchString(key):
			r.errorf(params.keys[key], codeValue, "see `slipway resource type show`", "a template cannot have a parameter called %s", short(key))
		case isNull(v):
			r.errorf(params.keys[key], codeType, `write "" for an empty one`, "the parameter %s has no value", key)
		case len(v.Value) > service.MaxStackParamSize:
			r.errorf(v, codeLimit, "", "the parameter %s is longer than %d bytes", key, service.MaxStackParamSize)
		default:
			values[key], _ = r.untemplated(v, key)
		}
	}
	if len(values) > service.MaxStackParams {
		r.errorf(m.at("params"), codeLimit, "", "more than %d parameters", service.MaxStackParams)
	}
	return values
}
