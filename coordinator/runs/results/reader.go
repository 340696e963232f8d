package results

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/slipway-ci/slipway/coordinator/base/memcache"
	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Limits in bytes. A size counts the files that are read, a weight the memory that their
// content takes.
const (
	maxFileSize      = testreport.MaxFileSize
	maxAttemptSize   = testreport.MaxSize
	maxQuerySize     = 512 << 20
	maxAttemptWeight = testreport.MaxWeight
	maxQueryWeight   = 128 << 20
	cacheWeight      = 128 << 20
	itemWeight       = testreport.ItemWeight
	maxNote          = 64 << 10
)

const parallelReads = 8 // attempts of a query, and files of an attempt

// Bucket is the part of the object store that a Reader uses.
type Bucket interface {
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
}

// Reader reads reports. It is safe for concurrent use.
type Reader struct {
	bucket  Bucket
	root    string
	cache   *memcache.Cache[string, *Content]
	parsing *semaphore.Weighted // bytes of the files in memory
}

// New returns a Reader for the cluster whose objects are below root.
func New(bucket Bucket, root string) *Reader {
	return &Reader{
		bucket: bucket, root: root, parsing: semaphore.NewWeighted(maxAttemptSize),
		cache: memcache.New[string, *Content](cacheWeight),
	}
}

// HasReports reports whether a step sets tests or annotations.
func HasReports(s *ci.Step) bool {
	return slices.ContainsFunc(s.Artifacts, func(a ci.ArtifactSpec) bool { return a.Report() != "" })
}

// Read returns a Report for each finished attempt of the steps that declare reports or have notes, in the
// order of runs, steps and attempts. A file that is missing, invalid or beyond a limit is a
// Problem of its Report. An error means that the bucket is unavailable.
func (rd *Reader) Read(ctx context.Context, runs []*ci.Run) ([]*Report, error) {
	var all []*Report
	for _, r := range runs {
		for i, s := range r.Steps {
			for _, a := range s.Attempts {
				def := r.Workflow.Steps[i].WithoutSecrets(a.MissingSecrets)
				reports := HasReports(def) || hasNotes(def, a)
				if reports && !a.Live() && (!a.StartedAt.IsZero() || len(a.Artifacts) > 0) {
					all = append(all, &Report{Run: r, Def: def, Step: s, Attempt: a})
				}
			}
		}
	}
	var size int64
	var weight int
	for batch := range slices.Chunk(all, parallelReads) {
		g, ctx := errgroup.WithContext(ctx)
		for _, r := range batch {
			kept, err := rd.artifacts(ctx, r)
			if err != nil {
				g.Go(func() error { return err })
				break
			}
			files, total := reportFiles(r, kept)
			if size += total; size > maxQuerySize || weight > maxQueryWeight {
				r.Content = &Content{Unread: true}
				r.eachFormat(func(a ci.ArtifactSpec) {
					r.problem(a.Report(), "", "not read: the reports of this query exceed its size limit; query a single run, or download the artifacts")
				})
				continue
			}
			g.Go(func() (err error) {
				r.Content, err = rd.content(ctx, r, files, total)
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return nil, ci.Errorf(ci.Unavailable, "cannot read test reports and annotations: %w", err)
		}
		for _, r := range batch {
			weight += r.weight
		}
	}
	return all, nil
}

func (r *Report) eachFormat(fn func(ci.ArtifactSpec)) {
	for _, a := range r.Def.Artifacts {
		if a.Report() != "" {
			fn(a)
		}
	}
}

// file is a report in the bucket.
type file struct {
	ci.Artifact
	format  ci.ReportFormat
	name    string // in the workspace
	data    []byte
	problem string // why there is no data
}

// artifacts returns all that an attempt kept. A long list is only in its manifest; if that is
// missing or damaged, the reports count as missing.
func (rd *Reader) artifacts(ctx context.Context, r *Report) ([]ci.Artifact, error) {
	a := r.Attempt
	if !logpath.Summarized(a.Artifacts) {
		return a.Artifacts, nil
	}
	m, err := rd.manifest(ctx, r)
	if m == nil {
		return nil, err
	}
	return m.Artifacts(), nil
}

// manifest returns an attempt's manifest, or nil if it is missing or damaged.
func (rd *Reader) manifest(ctx context.Context, r *Report) (*logpath.Manifest, error) {
	a := r.Attempt
	body, err := rd.bucket.Get(ctx, logpath.Of(rd.root, r.Run, r.Step.ID, a).Manifest(), 0, -1)
	if ci.KindOf(err) == ci.NotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	m, err := logpath.ReadManifest(body, logpath.ArtifactDigest(a.Artifacts))
	if err == nil || ci.KindOf(err) == ci.Unavailable {
		return m, err
	}
	return nil, nil
}

// reportFiles lists an attempt's reports, and returns the size of those within the limits.
func reportFiles(r *Report, kept []ci.Artifact) (files []*file, total int64) {
	for _, a := range kept {
		f := &file{Artifact: a}
		switch f.format, f.name = r.Def.ReportFile(a.Path); {
		case f.format == "":
			continue
		case a.Size < 0 || a.Size > maxFileSize:
			f.problem = fmt.Sprintf("the file exceeds the limit of %d MiB; split it or leave out captured output", maxFileSize>>20)
		case total+a.Size > maxAttemptSize:
			f.problem = fmt.Sprintf("the reports of the step exceed the limit of %d MiB; use shards", maxAttemptSize>>20)
		default:
			total += a.Size
		}
		files = append(files, f)
	}
	return files, total
}

func (rd *Reader) content(ctx context.Context, r *Report, files []*file, size int64) (*Content, error) {
	at := logpath.Of(rd.root, r.Run, r.Step.ID, r.Attempt)
	key := at.String() + " " + string(r.Attempt.ID)
	if c, ok := rd.cache.Get(key); ok {
		return c, nil
	}
	if err := rd.parsing.Acquire(ctx, size); err != nil {
		return nil, err
	}
	defer rd.parsing.Release(size)
	if c, ok := rd.cache.Get(key); ok { // another query has read it in the meantime
		return c, nil
	}
	masked := len(files) == 0
	if !masked && r.Def.ReceivesSecrets() {
		m, err := rd.manifest(ctx, r)
		if err != nil {
			return nil, err
		}
		masked = m != nil && len(Unmasked(r.Def, m.Files)) == 0
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelReads)
	for _, f := range files {
		if f.problem == "" {
			g.Go(func() error { return rd.fetch(ctx, at.Artifact(f.Path), f) })
		}
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	c := &Content{weight: itemWeight + len(key), masked: masked}
	if r.Def.Actions == nil { // a GitHub Actions job need not have annotations or a summary
		r.eachFormat(func(a ci.ArtifactSpec) { c.checkPatterns(a, files, r.Attempt) })
	}
	for _, f := range files {
		c.parse(f, r)
		f.data = nil
	}
	rd.cache.Put(key, c, c.weight)
	return c, nil
}

func (rd *Reader) fetch(ctx context.Context, key string, f *file) error {
	body, err := rd.bucket.Get(ctx, key, 0, -1)
	if ci.KindOf(err) == ci.NotFound {
		f.problem = "the file is no longer in the bucket"
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	if f.data, err = io.ReadAll(io.LimitReader(body, f.Size+1)); err != nil {
		return err
	}
	if sum := sha256.Sum256(f.data); hex.EncodeToString(sum[:]) != f.SHA256 {
		f.data, f.problem = nil, "the file in the bucket does not have the checksum that the agent recorded"
	}
	return nil
}

func (c *Content) problem(format ci.ReportFormat, file, message string) {
	c.Problems = append(c.Problems, Problem{format, file, message})
	if format == ci.ReportJUnit && file != "" {
		c.Unread = true
	}
	c.weight += itemWeight + len(file) + len(message)
}

// checkPatterns reports the patterns of a spec that matched no file.
func (c *Content) checkPatterns(spec ci.ArtifactSpec, files []*file, a *ci.Attempt) {
	format := spec.Report()
	if !slices.ContainsFunc(files, func(f *file) bool { return f.format == format }) {
		message := "no file matches " + ci.Cut(strings.Join(spec.Paths, ", "), testreport.MaxMessage)
		if a.State == ci.AttemptLost || a.Reason == ci.ReasonArtifactUpload {
			message = "the reports were not uploaded: " + string(a.Reason)
			c.Unread = true
		}
		c.problem(format, "", message)
		return
	}
	for _, pattern := range spec.Paths {
		// The step's log names the unmatched patterns that only the agent has seen rendered.
		if expr.HasTemplate(pattern) || strings.HasPrefix(pattern, "!") {
			continue
		}
		compiled := glob.Compile(path.Clean(pattern))
		if !slices.ContainsFunc(files, func(f *file) bool { return f.format == format && compiled.MatchTree(f.name) }) {
			c.problem(format, "", "no file matches "+ci.Cut(pattern, testreport.MaxMessage))
		}
	}
}

// parse adds the content of one file.
func (c *Content) parse(f *file, r *Report) {
	if f.problem == "" && c.weight > maxAttemptWeight {
		f.problem = testreport.ErrTooMany.Error()
	}
	if f.problem != "" {
		c.problem(f.format, f.name, f.problem)
		return
	}
	charge := func(texts ...string) error {
		c.weight += itemWeight
		for _, text := range texts {
			c.weight += len(text)
		}
		if c.weight > maxAttemptWeight {
			return testreport.ErrTooMany
		}
		return nil
	}
	annotate := func(a Annotation) error {
		a.Format, a.File = f.format, r.repoPath(a.File)
		c.Annotations = append(c.Annotations, a)
		return charge(a.File, a.Rule, a.Message)
	}
	var err error
	switch before := len(c.Tests); f.format {
	case ci.ReportJUnit:
		var empty []string
		empty, err = testreport.ParseJUnit(f.data, func(t testreport.Test) error {
			t.File, t.SuiteFile = r.repoPath(t.File), r.repoPath(t.SuiteFile)
			c.Tests = append(c.Tests, t)
			return charge(t.Suite, t.Name, t.Message, t.Details, t.File, t.SuiteFile)
		})
		for _, name := range empty {
			c.EmptySuites = append(c.EmptySuites, r.repoPath(name))
			c.weight += itemWeight + len(name)
		}
		markReruns(c.Tests[before:])
	case ci.ReportCheckstyle:
		err = testreport.ParseCheckstyle(f.data, func(found testreport.Finding) error {
			return annotate(Annotation{
				Level: found.Level, File: found.File, Line: found.Line, Column: found.Column, Rule: found.Rule, Message: found.Message,
			})
		})
	default:
		if text := testreport.Clip(string(testreport.DecodeText(f.data)), maxNote); text != "" {
			err = annotate(note(f.name, text))
		}
	}
	if err != nil {
		c.problem(f.format, f.name, err.Error())
	}
}

// repoPath makes a path from a report relative to the repository's root where it can.
// Many tools write absolute paths, and a forge shows annotations only for relative ones.
func (r *Report) repoPath(name string) string {
	if name == "" {
		return ""
	}
	name = path.Clean(name)
	// A workspace is DATA_DIR/work/TENANT/WORKFLOW/STEP, in containers too.
	if _, rest, ok := strings.Cut(name, "/work/"+string(r.Run.Tenant)+"/"); ok && path.IsAbs(name) {
		if parts := strings.SplitN(rest, "/", 3); len(parts) == 3 {
			name = parts[2]
		}
	}
	if r.Def.Workspace != "" {
		name = strings.TrimPrefix(name, ci.WorkspaceContainerPath+"/")
	}
	return strings.TrimPrefix(name, path.Clean(r.Def.Checkout.Path)+"/")
}
