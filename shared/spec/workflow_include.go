package spec

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// MaxIncludes is the number of files that a workflow may include, directly or not.
// Together they may have MaxBytes and MaxNodes.
const MaxIncludes = 50

var (
	includeKeys = keySet{what: "an include", known: words(`repo ref file`)}
	libraryKeys = keySet{what: "an included file", extensions: true, known: words(`version description include templates`)}
	includeRepo = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._~:/@+-]{0,511}$`)
	includeRef  = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._/+@-]{0,127}$`)
	commitID    = lazyregexp.New(`^([0-9a-f]{40}|[0-9a-f]{64})$`)
)

// Include identifies an included file.
type Include struct {
	// Repo is another repository as the file names it, and Ref a tag or a full commit
	// ID in it. Both are empty for a file at the workflow's own commit.
	Repo, Ref string
	// File is a clean path without "..". In the workflow's own repository it is relative
	// to the directory that holds .slipway, or to the root if it starts with a slash.
	// In another repository it is relative to the root.
	File string
}

// IncludeFunc reads a file that a workflow includes.
// It returns the content of a file. Its error is shown at the include entry.
type IncludeFunc func(Include) ([]byte, error)

// String returns FILE or REPO@REF:FILE. It is the file's name in problems and in the API.
func (i Include) String() string {
	if i.Repo == "" {
		return i.File
	}
	return i.Repo + "@" + i.Ref + ":" + i.File
}

// Revision returns the commit ID or the full name of the tag. Branches move, so they
// cannot be included.
func (i Include) Revision() string {
	if commitID.MatchString(i.Ref) {
		return i.Ref
	}
	return "refs/tags/" + i.Ref
}

// URL returns Repo as git understands it: host/owner/name means HTTPS.
func (i Include) URL() string {
	host, _, _ := strings.Cut(i.Repo, "/")
	if strings.Contains(i.Repo, "://") || strings.Contains(host, "@") {
		return i.Repo
	}
	return "https://" + i.Repo
}

// Path returns the file's path from the root of its repository, for a workflow whose
// .slipway is in dir.
func (i Include) Path(dir string) string {
	if i.Repo != "" || path.IsAbs(i.File) {
		dir = ""
	}
	return strings.TrimPrefix(path.Join(dir, i.File), "/")
}

// inclusion is the parser's state for included files.
type inclusion struct {
	includeReader IncludeFunc
	included      map[Include]bool
	chain         []Include // the files being read, outermost first
	includedBytes int
	includedNodes int
	includeFailed bool // a template may be missing for that reason
}

// library reads the keys that define templates, in the workflow or an included file.
func (p *parser) library(m *mapping) {
	if v := m.at("include"); v != nil {
		for _, item := range oneOrMore(v) {
			before := p.errors
			if file, ok := p.includeTarget(item); ok {
				p.include(item, file)
			}
			p.includeFailed = p.includeFailed || p.errors > before
		}
	}
	if v := m.at("templates"); v != nil {
		p.defineTemplates(v)
	}
}

// includeTarget reads a path, or { repo, ref, file }. A path in a file of another
// repository stays in that repository.
func (p *parser) includeTarget(n *yaml.Node) (file Include, ok bool) {
	before, name := p.errors, n
	if len(p.chain) > 0 {
		file = p.chain[len(p.chain)-1]
	}
	if n.Kind != yaml.ScalarNode {
		m := p.mapping(n, includeKeys)
		if name = m.at("file"); name == nil || m.has("repo") != m.has("ref") {
			p.errorf(n, codeMissing, "as in { repo: github.com/acme/ci, ref: v1.2.0, file: go.yaml }", "an include needs file, and repo and ref together")
			return file, false
		}
		if m.has("repo") {
			file.Repo, file.Ref = p.includePin(m)
		}
	}
	text, ok := p.brief(name, "include", MaxName)
	if msg := outside(text, true); ok && msg != "" {
		p.errorf(name, codeValue, "start with / for the root of the repository", "the path of an included file %s", msg)
	} else if strings.Contains(text, "://") {
		p.errorf(name, codeValue, "write { repo, ref, file }", "a URL cannot be included")
	}
	if file.File = path.Clean(text); file.Repo != "" {
		file.File = strings.TrimPrefix(file.File, "/")
	}
	return file, p.errors == before
}

func (p *parser) includePin(m *mapping) (repo, ref string) {
	repo, ok := p.text(m.at("repo"), "repo")
	host, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(repo, "https://"), "http://"), "/")
	if ok && (!includeRepo.MatchString(repo) || strings.HasPrefix(repo, "http") && strings.Contains(host, "@")) {
		p.errorf(m.at("repo"), codeValue, "as in github.com/acme/ci, without credentials", "repo is not the address of a repository")
	}
	ref, ok = p.version(m.at("ref"), "ref")
	if ref = strings.TrimPrefix(ref, "refs/tags/"); ok && (!includeRef.MatchString(ref) || strings.Contains(ref, "..") || strings.HasPrefix(ref, "refs/")) {
		p.errorf(m.at("ref"), codeValue, "", "ref must be a tag or a full commit ID, not %s", short(ref))
	}
	return repo, ref
}

// include reads a file once, however often it is included.
func (p *parser) include(at *yaml.Node, file Include) {
	if i := slices.Index(p.chain, file); i >= 0 {
		var cycle []string
		for _, f := range p.chain[i:] {
			cycle = append(cycle, f.String())
		}
		p.errorf(at, codeCycle, "remove one include", "these files include each other: %s -> %s", strings.Join(cycle, " -> "), file)
		return
	}
	if p.included[file] {
		return
	}
	p.included[file] = true
	root := p.loadInclude(at, file)
	if root == nil {
		return
	}
	m := p.mapping(root, libraryKeys)
	if v := m.at("version"); v != nil {
		p.integer(v, "version", 1, 1)
	}
	p.chain = append(p.chain, file)
	p.library(m)
	p.chain = p.chain[:len(p.chain)-1]
}

// loadInclude returns the nodes of a file, with the line numbers that source assigns to it.
func (p *parser) loadInclude(at *yaml.Node, file Include) *yaml.Node {
	src, err := p.fetch(file)
	if err != nil {
		p.errorf(at, codeInclude, "", "cannot include %s: %s", file, err)
		return nil
	}
	return attachFile(p, file.String(), src)
}

func attachFile(p *parser, name string, src []byte) *yaml.Node {
	sub := newParser(src, Options{File: name})
	root, shift := sub.load(), p.source.attach(&sub.source)
	for _, problem := range sub.found {
		p.add(problem.Severity, problem.Line+shift, problem.Col, problem.Code, problem.Hint, "%s", problem.Msg)
	}
	if root != nil {
		shiftLines(root, shift)
	}
	return root
}

func (p *parser) fetch(file Include) ([]byte, error) {
	switch {
	case p.includeReader == nil:
		return nil, errors.New("only a workflow file can include other files")
	case len(p.included) > MaxIncludes:
		return nil, fmt.Errorf("a workflow includes at most %d files", MaxIncludes)
	}
	if p.includedBytes <= MaxBytes && p.includedNodes <= MaxNodes {
		src, err := p.includeReader(file)
		if err != nil {
			return nil, err
		}
		p.includedBytes, p.includedNodes = p.includedBytes+len(src), p.includedNodes+separators(src)
		if p.includedBytes <= MaxBytes && p.includedNodes <= MaxNodes {
			return src, nil
		}
	}
	return nil, fmt.Errorf("the included files together have more than %d KiB or %d values", MaxBytes>>10, MaxNodes)
}

func shiftLines(n *yaml.Node, by int) {
	n.Line += by
	for _, c := range n.Content {
		shiftLines(c, by)
	}
}

// fileLines is the range of line numbers that each file has in the nodes of one parse. It
// exceeds the lines of any file, so a node's Line also says which file the node is from.
const fileLines = 2 * MaxBytes

// attach adds an included file and returns what to add to its line numbers.
func (s *source) attach(file *source) int {
	s.included = append(s.included, file)
	return len(s.included) * fileLines
}

// locate returns the file that a node's Line belongs to, and the line in that file.
func (s *source) locate(line int) (*source, int) {
	if i := line / fileLines; i > 0 && i <= len(s.included) {
		return s.included[i-1], line % fileLines
	}
	return s, line
}

// position returns FILE:LINE.
func (s *source) position(n *yaml.Node) string {
	file, line := s.locate(n.Line)
	return fmt.Sprintf("%s:%d", file.file, line)
}
