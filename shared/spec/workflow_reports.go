package spec

import (
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

var (
	testsKeys       = keySet{what: "tests", known: words(`junit missing`), later: words(`retry_failed quarantine`)}
	annotationsKeys = keySet{what: "annotations", known: words(`checkstyle markdown text`)}
)

// reports reads tests and annotations into artifacts that are uploaded for every outcome.
func (p *parser) reports(m *mapping, s *ci.Step, index int) {
	add := func(format ci.ReportFormat, n *yaml.Node) {
		u := use{kind: expr.Text, step: index}
		paths := p.texts(splitLines(n), string(format), func(n *yaml.Node, what string) (string, bool) { return p.glob(n, what, u) })
		if n.Kind == yaml.SequenceNode && len(n.Content) == 0 {
			p.errorf(n, codeMissing, "", "%s needs at least one path", format)
		}
		s.Artifacts = append(s.Artifacts, ci.ArtifactSpec{Name: format.ArtifactName(), Paths: paths, When: "always"})
	}
	formats := func(n *yaml.Node, keys keySet) {
		byFormat := p.mapping(n, keys)
		if byFormat == nil {
			return
		}
		isOption := func(key string) bool { return key == "missing" }
		named := slices.DeleteFunc(slices.Clone(byFormat.list), isOption)
		if len(byFormat.keys) == 0 || (len(named) == 0 && byFormat.has("missing")) {
			wanted := slices.DeleteFunc(slices.Clone(keys.known), isOption)
			p.errorf(n, codeMissing, "", "%s needs %s", keys.what, strings.Join(wanted, " or "))
		}
		for _, key := range named {
			add(ci.ReportFormat(key), byFormat.at(key))
		}
		if byFormat.has("missing") {
			readMissingTests(p, m, byFormat, s)
		}
	}
	if v := m.at("tests"); v != nil && v.Kind == yaml.MappingNode {
		formats(v, testsKeys)
	} else if v != nil && v.ShortTag() == "!!bool" {
		p.errorf(v, codeType, "as in tests: out/junit.xml", "tests must name JUnit files, not %s", kindName(v))
	} else if v != nil {
		add(ci.ReportJUnit, v)
	}
	if v := m.at("annotations"); v != nil && v.Kind == yaml.MappingNode {
		formats(v, annotationsKeys)
	} else if v != nil {
		p.errorf(v, codeType, "as in { checkstyle: lint.xml } or { markdown: summary.md }", "annotations must be a mapping, not %s", kindName(v))
	}
}

// readMissingTests reads tests.missing, which says what a shard does if a test of its share has no result.
func readMissingTests(p *parser, step, tests *mapping, s *ci.Step) {
	action, _ := p.oneOf(tests.at("missing"), "tests.missing", "warn", "fail")
	s.RequireResults = action == "fail"
	for i := range s.Artifacts {
		s.Artifacts[i].AllowsMissingTests = action == "warn" && s.Artifacts[i].Report() == ci.ReportJUnit
	}
	if !step.has("shards") {
		p.errorf(tests.keys["missing"], codeValue, "set shards, and divide the tests with `slipway step split`",
			"tests.missing compares the share of a shard with its reports, but step %s has no shards", s.ID)
	}
}
