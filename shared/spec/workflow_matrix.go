package spec

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	maxMatrixNames = 32
	maxMatrixValue = 4 << 10 // bytes
	// listAxis is the name of the only axis of matrix: [a, b].
	listAxis = "value"
)

var (
	matrixKeys = keySet{what: "a matrix", known: words(`axes include exclude max_parallel max-parallel fail_fast fail-fast`)}
	axisName   = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_-]{0,63}$`)
)

// matrix is the value of a step's matrix key.
type matrix struct {
	names       []string // the axes, then the names that only include sets
	axes        int      // how many of names are axes
	types       map[string]ci.ParamType
	rows        []combination
	maxParallel int
	failFast    bool
}

// combination is one set of values. Those that include added are not extended by later entries.
type combination struct {
	values map[string]string
	added  bool
}

// matrix reads a matrix and computes its combinations. It returns nil after an error.
func (p *parser) matrix(n *yaml.Node) *matrix {
	before := p.errors
	x := &matrix{types: map[string]ci.ParamType{}}
	m, axes := p.matrixParts(n)
	if v := cmp.Or(m.at("max_parallel"), m.at("max-parallel")); v != nil {
		x.maxParallel, _ = p.integer(v, "max_parallel", 1, MaxSteps)
	}
	if v := cmp.Or(m.at("fail_fast"), m.at("fail-fast")); v != nil {
		x.failFast, _ = p.boolean(v, "fail_fast")
	}
	p.product(x, axes)
	include, exclude := p.matrixEntries(x, m.at("include"), "include"), p.matrixEntries(x, m.at("exclude"), "exclude")
	if p.errors > before || !p.spend(n, len(x.rows)*(len(include)+len(exclude)+1)*len(x.names)) {
		return nil
	}
	for _, e := range exclude {
		count := len(x.rows)
		x.rows = slices.DeleteFunc(x.rows, func(c combination) bool { return e.matches(c, x.names) })
		if len(x.rows) == count {
			p.warnf(e.node, codeExclude, "exclude applies to the axes, before include", "this exclude entry matches no combination")
		}
	}
	for _, e := range include {
		x.include(e)
	}
	if len(x.rows) == 0 {
		p.errorf(n, codeValue, "as in matrix: { go: [\"1.25\", \"1.26\"] }", "the matrix has no combinations")
		return nil
	}
	return x
}

// matrixParts separates the keys of a matrix from its axes, in any of its spellings.
func (p *parser) matrixParts(n *yaml.Node) (m, axes *mapping) {
	if n.Kind == yaml.SequenceNode && len(n.Content) > 0 && deref(n.Content[0]).Kind == yaml.MappingNode {
		return &mapping{vals: map[string]*yaml.Node{"include": n}}, nil
	}
	if n.Kind == yaml.SequenceNode {
		return nil, &mapping{node: n, list: []string{listAxis}, keys: map[string]*yaml.Node{listAxis: n}, vals: map[string]*yaml.Node{listAxis: n}}
	}
	if m = p.pairs(n, "matrix"); m.has("axes") {
		return p.mapping(n, matrixKeys), p.pairs(m.at("axes"), "axes")
	}
	if m != nil {
		m.list = slices.DeleteFunc(m.list, func(key string) bool { return slices.Contains(matrixKeys.known, key) })
	}
	return m, m
}

// product reads the axes and fills x.rows with all their combinations; the last axis
// varies fastest.
func (p *parser) product(x *matrix, axes *mapping) {
	if axes == nil || len(axes.list) == 0 {
		return
	}
	var lists [][]string
	count := 1
	for _, name := range axes.list {
		if !p.matrixName(x, axes.keys[name], name) {
			return
		}
		items := oneOrMore(axes.vals[name])
		if count *= len(items); count == 0 {
			p.errorf(axes.vals[name], codeValue, "", "the axis %s has no values", name)
			return
		} else if count > MaxSteps {
			p.errorf(axes.keys[name], codeLimit, "remove values, or list the combinations under include",
				"with the axis %s the matrix has %d combinations: a workflow has at most %d steps", name, count, MaxSteps)
			return
		}
		list, seen := make([]string, len(items)), map[string]bool{}
		for i, item := range items {
			var ok bool
			if list[i], ok = p.matrixValue(x, item, name); ok && seen[list[i]] {
				p.errorf(item, codeDuplicate, "", "the axis %s has %s twice", name, short(list[i]))
			}
			seen[list[i]] = true
		}
		lists = append(lists, list)
	}
	if x.axes = len(lists); !p.spend(axes.node, count*x.axes*nodeCost) {
		return
	}
	for i := range count {
		values := make(map[string]string, x.axes)
		for k, list := range slices.Backward(lists) {
			values[x.names[k]], i = list[i%len(list)], i/len(list)
		}
		x.rows = append(x.rows, combination{values: values})
	}
}

// matrixName registers a name that x does not have yet.
func (p *parser) matrixName(x *matrix, at *yaml.Node, name string) bool {
	other := slices.IndexFunc(x.names, func(o string) bool { return ci.MatrixEnv(o) == ci.MatrixEnv(name) })
	switch {
	case !axisName.MatchString(name):
		p.errorf(at, codeValue, "letters, digits, _ and -, not starting with a digit", "a matrix value cannot be called %s", short(name))
	case other >= 0:
		p.errorf(at, codeCollision, "", "%s and %s would both be $%s", x.names[other], name, ci.MatrixEnv(name))
	case len(x.names) == maxMatrixNames:
		p.errorf(at, codeLimit, "", "a matrix has at most %d names", maxMatrixNames)
	default:
		x.names = append(x.names, name)
		return true
	}
	return false
}

// matrixValue reads one value. A name is an integer or a boolean if all its values are.
func (p *parser) matrixValue(x *matrix, n *yaml.Node, name string) (string, bool) {
	text, ok := p.version(n, name)
	if expr.HasTemplate(text) {
		p.errorf(n, codeTemplate, "a matrix is expanded before the run starts", "%s: a matrix value is not templated", name)
	} else if len(text) > maxMatrixValue {
		p.errorf(n, codeLimit, "", "%s: a matrix value has at most %d KiB", name, maxMatrixValue>>10)
	}
	t := ci.ParamString
	switch n.ShortTag() {
	case "!!int":
		t = ci.ParamInteger
	case "!!bool":
		t, text = ci.ParamBoolean, strings.ToLower(text)
	}
	if earlier, seen := x.types[name]; seen && earlier != t {
		t = ci.ParamString
	}
	x.types[name] = t
	return text, ok
}

// version is scalar, but accepts an unquoted decimal such as 3.12 that YAML reads back
// unchanged. It still refuses 3.10.
func (p *parser) version(n *yaml.Node, what string) (string, bool) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!float" {
		if f, err := strconv.ParseFloat(n.Value, 64); err == nil && strconv.FormatFloat(f, 'f', -1, 64) == n.Value {
			return n.Value, true
		}
	}
	return p.scalar(n, what)
}

// matrixEntry is an item of include or exclude.
type matrixEntry struct {
	node   *yaml.Node
	values map[string]string
}

// matches reports whether c has the entry's value for each of names that the entry sets.
func (e matrixEntry) matches(c combination, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool {
		value, set := e.values[name]
		return set && value != c.values[name]
	})
}

func (p *parser) matrixEntries(x *matrix, n *yaml.Node, what string) (entries []matrixEntry) {
	if n == nil {
		return nil
	}
	for i, item := range oneOrMore(n) {
		if i == MaxSteps {
			p.errorf(item, codeLimit, "", "%s has more than %d entries", what, MaxSteps)
			break
		}
		m := p.pairs(item, "an entry of "+what)
		if m == nil {
			continue
		} else if len(m.list) == 0 {
			p.errorf(item, codeValue, "", "an entry of %s is empty", what)
		}
		e, target := matrixEntry{node: item, values: map[string]string{}}, x
		if what == "exclude" { // its values do not decide a name's type
			target = &matrix{types: map[string]ci.ParamType{}}
		}
		for _, name := range m.list {
			if known := slices.Contains(x.names, name); !known && what == "exclude" {
				p.errorf(m.keys[name], codeValue, p.suggestion(name, x.names), "the matrix has no %s", short(name))
			} else if known || p.matrixName(x, m.keys[name], name) {
				e.values[name], _ = p.matrixValue(target, m.vals[name], name)
			}
		}
		entries = append(entries, e)
	}
	return entries
}

// include follows GitHub Actions: an entry extends every combination of the axes whose
// values it does not contradict, and becomes a combination if there is none.
func (x *matrix) include(e matrixEntry) {
	extended := false
	for _, c := range x.rows {
		if c.added {
			break
		}
		if e.matches(c, x.names[:x.axes]) {
			maps.Copy(c.values, e.values)
			extended = true
		}
	}
	if !extended {
		x.rows = append(x.rows, combination{values: e.values, added: true})
	}
}

// label returns the values that distinguish a combination, in the order of the file.
func (x *matrix) label(c combination) (values []string) {
	for i, name := range x.names {
		if value := c.values[name]; value != "" && (i < x.axes || c.added) {
			values = append(values, value)
		}
	}
	return values
}

// values returns every name of the matrix. One that c lacks is empty, or false.
func (x *matrix) values(c combination) map[string]expr.Value {
	values := make(map[string]expr.Value, len(x.names))
	for _, name := range x.names {
		v := expr.Value{Text: c.values[name], Type: x.types[name]}
		if v.Text == "" && v.Type == ci.ParamBoolean {
			v.Text = "false"
		}
		values[name] = v
	}
	return values
}
