package actions

import (
	"cmp"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// compiler reads a workflow's file and the files that it calls.
type compiler struct {
	reader
	read  Reader
	w     *ci.Workflow
	files []*sourceFile // beside w.Actions.Files
	index map[Ref]int   // of the files read so far; -1 if that failed
	bytes int           // of the called files
	// commits has the commit of each other repository and ref, so that a moving ref is read at one commit.
	commits map[Ref]string
	// locks has the lock files read so far; nil for one that is absent or invalid.
	locks map[Ref]*lockFile
	// jobs has the position of each job.
	jobs         map[*ci.ActionsJob]*yaml.Node
	combinations int // of all jobs so far
	textBytes    int
	machine      machine // of the job that is being read
	constants    scope   // evaluates the matrices without expressions, within one limit

	runners    Runners
	obstacles  map[*ci.ActionsJob][]obstacle
	lines      map[*ci.ActionsJob]jobLines
	adviceWork int
	// skipUnread accepts the call of a workflow that the Reader has no access to. The result serves only a forecast.
	skipUnread bool
}

// sourceFile is what the compiler knows of a file beyond its stored form.
type sourceFile struct {
	ci.ActionsFile
	ref      Ref
	open     bool // its jobs are being read
	depth    int  // of the calls below it, itself included
	callable bool
	secrets  map[string]bool // those of workflow_call, in upper case; true if required
	lockPath string          // of the lock file that may list this file
	lock     lock
}

func newCompiler(d *spec.Document, read Reader) *compiler {
	if read == nil {
		read = FromIncludes(nil, nil)
	}
	return &compiler{
		reader: reader{Document: d}, read: read, index: map[Ref]int{}, commits: map[Ref]string{}, jobs: map[*ci.ActionsJob]*yaml.Node{},
		constants: newScope(nil), w: &ci.Workflow{Version: 1, Actions: &ci.ActionsWorkflow{}}, obstacles: map[*ci.ActionsJob][]obstacle{},
		lines: map[*ci.ActionsJob]jobLines{}, locks: map[Ref]*lockFile{},
	}
}

func (c *compiler) compile(file string, root *yaml.Node) *ci.Workflow {
	own := &sourceFile{ref: Ref{Path: repositoryPath(file)}, lockPath: LockPathOf(file)}
	c.files, c.index[own.ref] = []*sourceFile{own}, 0
	if c.file(own, root, 1); c.Failed() {
		return nil
	}
	w := c.w
	if w.Name = own.Name; w.Name == own.Path {
		w.Name = strings.TrimSuffix(path.Base(own.Path), path.Ext(own.Path))
	}
	for _, f := range c.files {
		w.Actions.Files = append(w.Actions.Files, f.ActionsFile)
	}
	w.Vars = namesRead("vars", c.refs)
	plan := newLayout(w.Actions, nil)
	if plan.addFile(&w.Actions.Files[0], origin{}); plan.err != nil {
		c.Errorf(c.jobs[plan.failed], codeLimit, "", "%v", plan.err)
	}
	w.Steps = plan.steps
	return w
}

// repositoryPath returns where a file is in its repository. A file from elsewhere is taken to be in GitHub's directory.
func repositoryPath(file string) string {
	file = strings.ToValidUTF8(strings.ReplaceAll(cmp.Or(file, "workflow.yaml"), `\`, "/"), "")
	return path.Join(cmp.Or(directoryOf(file), Directories[0]), ci.Cut(path.Base(file), spec.MaxName))
}

// file reads a workflow file. level is 1 for the workflow's own file, and grows with each call.
func (c *compiler) file(f *sourceFile, root *yaml.Node, level int) {
	if root.Kind != yaml.MappingNode {
		c.Errorf(root, codeType, "", "a workflow must be a mapping with on and jobs")
		return
	}
	if c.textBytes += textSize(root); c.textBytes > maxText {
		c.Errorf(root, codeLimit, "", "with their aliases, the workflow's files have more than %d MiB of text", maxText>>20)
		return
	}
	m := c.fields(root, "a workflow", "name run-name description on permissions env defaults concurrency cache-mode jobs")
	f.Path, f.open, f.depth = f.ref.String(), true, 1
	defer func() { f.open = false }()
	f.Name = cmp.Or(brief(c.text(m.at("name"), "name")), f.Path)
	if level == 1 {
		c.w.Description = ci.Cut(c.text(m.at("description"), "description"), spec.MaxDescription)
		if pair, ok := m["run-name"]; ok {
			c.Warnf(pair.Key, CodeUnsupported, "", "run-name is not used: a run shows its commit's subject")
		}
	}
	if m.at("on") == nil {
		c.Errorf(root, codeMissing, "as in on: push", "the workflow has no on")
	} else {
		c.events(f, m.at("on"), level == 1)
	}
	f.Concurrency = c.concurrency(m.at("concurrency"), "concurrency")
	before := len(c.refs)
	shared := map[string]json.RawMessage{}
	if n := m.at("env"); n != nil {
		shared["env"] = c.variables(n, "env", "env")
	}
	if n := m.at("defaults"); n != nil {
		shared["defaults"] = c.defaults(n)
	}
	f.lock = c.lockOf(f, root)
	if f.lock != nil {
		shared[sharedLock] = raw(f.lock)
	}
	f.Shared = encode(shared)
	common := jobDefaults{secrets: namesRead("secrets", c.refs[before:]), permissions: c.permissions(m.at("permissions"))}
	common.env = c.settings(m.at("env"))
	common.shell = c.defaultShell(m.at("defaults"))
	common.cacheMode = c.cacheMode(m.at("cache-mode"))
	c.jobList(f, cmp.Or(m.at("jobs"), &yaml.Node{Kind: yaml.MappingNode, Line: root.Line, Column: root.Column}), common, level)
}

var remoteWorkflow = lazyregexp.New(`^([\w.-]+/[\w.-]+)/(\.(?:github|gitea)/workflows/[^/@\s]+)@([\w][\w./+@-]{0,254})$`)

func parseRemote(uses string) (Ref, bool) {
	m := remoteWorkflow.FindStringSubmatch(uses)
	if m == nil || strings.Contains(uses, "..") {
		return Ref{}, false
	}
	return Ref{Repo: m[1], Path: m[2], Ref: m[3]}, true
}

// called reads the reusable workflow that a job of the file from uses, and returns its index or 0.
func (c *compiler) called(from *sourceFile, n *yaml.Node, level int) int {
	uses := strings.TrimSpace(c.text(n, "uses"))
	ref, ok := parseRemote(uses)
	ref.Locked = from.lock[lockKey(ref.Repo, ref.Ref)] // GitHub does not require an entry for a call
	local, isLocal := strings.CutPrefix(uses, "./")
	if strings.HasPrefix(uses, SelfPrefix) {
		local, isLocal = SelfPath(uses)
	}
	if isLocal {
		ref = from.ref
		ref.Path = path.Clean(local)
		ok = slices.Contains(Directories, path.Dir(ref.Path)) && !hasExpression(uses) && !strings.Contains(uses, "@")
	}
	if !ok {
		c.Errorf(n, codeValue, "write ./.github/workflows/FILE or OWNER/REPO/.github/workflows/FILE@REF", "%q is not a reusable workflow", brief(uses))
		return 0
	}
	i, known := c.index[ref]
	if !known && level < MaxNesting {
		i = c.load(ref, n, level+1)
	}
	switch {
	case i < 0:
	case known && c.files[i].open:
		c.Errorf(n, codeCycle, "", "%s calls itself, directly or through other workflows", ref)
	case i == 0 || level+c.files[i].depth > MaxNesting:
		c.Errorf(n, codeLimit, "", "reusable workflows are nested deeper than %d levels", MaxNesting)
	case !c.files[i].callable:
		c.Errorf(n, codeValue, "add workflow_call to its on", "%s is not a reusable workflow", ref)
	default:
		from.depth = max(from.depth, 1+c.files[i].depth)
		return i
	}
	return 0
}

// load reads a called file and returns its index, or -1.
func (c *compiler) load(ref Ref, at *yaml.Node, level int) int {
	c.index[ref] = -1
	if len(c.index) > MaxCalledFiles+1 || c.bytes > spec.MaxBytes {
		c.Errorf(at, codeLimit, "", "a workflow calls at most %d files with %d KiB in total", MaxCalledFiles, spec.MaxBytes>>10)
		return -1
	}
	text, commit, err := c.readPinned(ref)
	if errors.Is(err, ErrUnavailable) && c.skipUnread {
		return -1
	}
	if errors.Is(err, ErrUnavailable) {
		c.Errorf(at, CodeUnread, "the server reads it when the workflow runs", "cannot check %s: %v", ref, err)
		return -1
	} else if err != nil {
		c.Errorf(at, codeInclude, "", "cannot read %s: %v", ref, err)
		return -1
	}
	c.bytes += len(text)
	root := c.Load(ref.String(), text)
	if root == nil {
		return -1
	}
	f := &sourceFile{ref: ref, lockPath: LockPath}
	f.Commit, c.index[ref], c.files = commit, len(c.files), append(c.files, f)
	c.file(f, root, level)
	return c.index[ref]
}

// readPinned reads a file at the commit that the earlier files of its repository and ref were read at.
func (c *compiler) readPinned(ref Ref) (text []byte, commit string, err error) {
	if ref.Locked != "" {
		return c.read(ref)
	}
	revision := Ref{Repo: ref.Repo, Ref: ref.Ref}
	ref.Ref = cmp.Or(c.commits[revision], ref.Ref)
	text, commit, err = c.read(ref)
	if err != nil {
		return nil, "", err
	}
	c.commits[revision] = cmp.Or(c.commits[revision], commit)
	return text, c.commits[revision], nil
}

// CodeUnread is the code of the error for a reusable workflow that the Reader has no access to.
// A client that only checks a file can report it as a warning.
const CodeUnread = "unread_workflow"
