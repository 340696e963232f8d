package spec

import "go.yaml.in/yaml/v4"

// Document is a YAML file in a format that another package reads, with the limits and the
// problem reports of workflow files.
type Document struct{ p *parser }

// Pair is an entry of a mapping. Aliases are resolved in Value.
type Pair struct{ Key, Value *yaml.Node }

// ReadDocument loads a file and, if it is valid YAML within the limits, passes its root to read.
// It returns the problems that loading and read have reported. It never panics.
func ReadDocument(src []byte, file string, read func(d *Document, root *yaml.Node)) Problems {
	_, problems := parseWith(src, Options{File: file}, func(p *parser, root *yaml.Node) { read(&Document{p}, root) })
	return problems
}

// Load returns the root of another file, whose problems are then reported under its own name.
// It returns nil if that file is not valid YAML within the limits.
func (d *Document) Load(file string, src []byte) *yaml.Node { return attachFile(d.p, file, src) }

// Errorf reports an error at a node.
func (d *Document) Errorf(n *yaml.Node, code, hint, format string, args ...any) {
	d.p.errorf(n, code, hint, format, args...)
}

// Warnf reports a warning at a node.
func (d *Document) Warnf(n *yaml.Node, code, hint, format string, args ...any) {
	d.p.warnf(n, code, hint, format, args...)
}

// Failed reports whether there is an error so far.
func (d *Document) Failed() bool { return d.p.errors > 0 }

// Line returns the line of a node in its own file.
func (*Document) Line(n *yaml.Node) int { return n.Line % fileLines }

// Suggest returns a hint that names the known word closest to name, or "".
func (d *Document) Suggest(name string, known []string) string { return d.p.suggestion(name, known) }

// Pairs returns the entries of a mapping in file order. Any other node is an error that calls it what.
func (d *Document) Pairs(n *yaml.Node, what string) (pairs []Pair) {
	if m := d.p.pairs(n, what); m != nil {
		for _, key := range m.list {
			pairs = append(pairs, Pair{deref(m.keys[key]), m.vals[key]})
		}
	}
	return pairs
}

// Items returns the elements of a list. Any other node is an error that calls it what.
func (d *Document) Items(n *yaml.Node, what string) []*yaml.Node {
	items, _ := d.p.items(n, what)
	return items
}
