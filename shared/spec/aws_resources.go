package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/service"
)

var bucketKeys = keySet{what: "a bucket", known: words(`type shared`)}

// cloudResources reads the top-level resources, as NAME: TYPE or NAME: { type: TYPE }, into every environment.
func (r *serviceReader) cloudResources(n *yaml.Node, base *draft, drafts []*draft) {
	const maxResources = 10
	m := r.pairs(n, "resources")
	if m == nil {
		return
	}
	if len(m.list) > maxResources {
		r.errorf(n, codeLimit, "", "more than %d resources", maxResources)
		return
	}
	for _, key := range slices.Sorted(slices.Values(m.list)) {
		v := m.vals[key]
		if slices.Contains(limitKeys.known, key) && v.Kind == yaml.ScalarNode {
			r.errorf(m.keys[key], codeUnknownKey, "CPU and memory limits belong in deploy.resources", "unknown key %s in resources", key)
			continue
		}
		kind := v
		if v.Kind == yaml.MappingNode {
			kind = r.pairs(v, "a resource").at("type")
		}
		name, _ := r.label(m.keys[key], "resource")
		if kind == nil || isNull(kind) {
			r.errorf(m.keys[key], codeMissing, "as in { type: s3 }", "resource %s has no type", short(key))
			continue
		}
		switch kind.Value {
		case "s3":
			shared := r.sharedBucket(v)
			for _, d := range append([]*draft{base}, drafts...) {
				d.Config.Buckets = append(slices.Clip(d.Config.Buckets), name)
				if shared {
					d.Config.SharedBuckets = append(slices.Clip(d.Config.SharedBuckets), name)
				}
			}
		case string(service.Postgres), string(service.Redis):
			r.data().database(m.keys[key], v, service.DatabaseType(kind.Value), base, drafts)
		default:
			r.stack(name, v, kind, base, drafts)
		}
	}
}

// sharedBucket reads a resource of the type s3, and reports whether it has `shared: true`.
func (r *serviceReader) sharedBucket(n *yaml.Node) (shared bool) {
	if n.Kind != yaml.MappingNode {
		return false
	}
	if v := r.mapping(n, bucketKeys).at("shared"); v != nil {
		shared, _ = r.boolean(v, "shared")
	}
	return shared
}
