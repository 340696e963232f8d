package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// SubmitRun starts a run of a workflow file.
func (a *API) SubmitRun(ctx context.Context, req *pb.SubmitRunRequest) (*pb.SubmitRunResponse, error) {
	tenant, err := a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	file := newFileKey(tenant.ID, req.GetFile(), req.GetWorkflowYaml())
	w, warnings := a.parsed.get(a.cfg.Store.View(), file)
	if w == nil || len(req.GetIncludes()) > 0 {
		include := sentIncludes(req.GetIncludes())
		if w, warnings, err = a.parse(req, include, a.reusable(ctx, tenant.ID, include)); err != nil {
			return nil, err
		}
		// Includes and reusable workflows can change while the file does not.
		if len(req.GetIncludes()) == 0 && w.Actions == nil {
			a.parsed.put(file, w, warnings)
		}
	}
	who, key := a.cfg.Caller(ctx), req.GetIdempotencyKey()
	run := submit.Request{
		Tenant: tenant.ID, Actor: who.Actor, Key: key, MayDiffer: true, Workflow: w, HostPaths: who.Tenant == "",
		Source: ci.Source{
			Repo: req.GetRepo(), SHA: req.GetSha(), Ref: req.GetRef(),
			Branch: req.GetBranch(), Tag: req.GetTag(), Archive: req.GetArchive(), Dirty: req.GetDirty(),
		},
		Params: req.GetParams(), Only: req.GetOnly(), Skip: req.GetSkip(), Dir: directoryOf(req.GetFile()), File: fileInRepository(req.GetFile()),
		Environment: req.GetEnvironment(), Changes: sentChanges(req.GetChanges()), NoCache: req.GetNoCache(),
		ExcludeUnsupported: req.GetLeaveOutUnsupported(), Labels: req.GetLabels(), Parent: req.GetParentSha(),
		Change: ci.NewChange(ci.Change{Subject: req.GetCommitSubject(), Author: req.GetCommitAuthor(), Repo: req.GetRepositoryName()}),
	}
	if req.GetCheckTriggers() && triggerfilter.ExcludesRef(w, run.Source) {
		return nil, excludedRef(req.GetFile(), run.Source)
	}
	err = a.distrustBranch(ctx, &run, req.GetBranchCommits())
	if err != nil {
		return nil, err
	}
	return a.submit(ctx, req.GetFile(), warnings, run)
}

// excludedRef is the refusal that check_triggers asks for.
func excludedRef(file string, src ci.Source) error {
	return ci.FieldErrorf(ci.Conflict, "check_triggers", "the triggers of %s are not for %s; `slipway try` runs what a pull request would, "+
		"and `slipway run %s` starts this workflow regardless", file, cmp.Or(src.Branch, src.Tag, "this commit"), strings.TrimSuffix(path.Base(file), path.Ext(file)))
}

// submit creates a run of a parsed workflow file and renders the answer.
func (a *API) submit(ctx context.Context, file string, problems spec.Problems, req submit.Request) (*pb.SubmitRunResponse, error) {
	ofFile := problems.RunWarnings()
	req.Warnings, req.Admin = slices.Concat(req.Warnings, ofFile), a.cfg.Caller(ctx).roleIn(req.Tenant) == ci.RoleAdmin
	req.Digest = requestDigest(ctx)
	res, err := a.cfg.Submitter.Submit(ctx, req)
	if ci.IsBackPressure(err) {
		return nil, wire.Later(err, queueFull)
	} else if err != nil {
		return nil, err
	}
	v, created := a.cfg.Store.View(), res.Run
	r := v.Run(created)
	if r == nil {
		if r, err = a.archived(ctx, v, created); err != nil {
			return nil, err
		}
	}
	if r == nil {
		return nil, ci.Errorf(ci.NotFound, "the idempotency key %q belongs to run %s, which no longer exists", req.Key, created)
	}
	if r.Actions != nil {
		problems = actions.ClusterProblems(problems, r.Actions.Runners)
	}
	warnings := append(messages(problems), secretWarnings(v, r, file)...)
	for _, w := range r.Warnings { // those that the submission itself has added
		if !slices.Contains(ofFile, w) {
			warnings = append(warnings, &pb.Problem{
				File: w.File, Line: int32(w.Line), Column: int32(w.Column), Severity: string(spec.Warning), Code: w.Code, Message: w.Message,
			})
		}
	}
	explain := a.waitReasons(ctx)
	if !res.Existed {
		// The scheduler has rarely seen a new run yet, and an explanation searches the fleet.
		explain = func(ci.RunID, string) (ci.WaitReason, bool) { return ci.WaitReason{}, false }
	}
	return &pb.SubmitRunResponse{
		Run: wire.Run(r, a.explainedContext(v, explain)), Warnings: warnings, Existed: res.Existed, RequestDiffered: res.Differed,
	}, nil
}

const (
	// queueFull is the Retry-After of a submission to a full queue.
	queueFull = 10 * time.Second
	maxName   = 1024 // bytes of a file name
)

// tenant returns the tenant that a call is for: the one it names, else the
// token's, else the default.
func (a *API) tenant(ctx context.Context, name string) (*ci.Tenant, error) {
	who := a.cfg.Caller(ctx)
	want := ci.TenantID(name)
	switch {
	case want != "":
	case who.Tenant == ci.SeveralTenants:
		return nil, ci.FieldErrorf(ci.Invalid, "tenant", "name a tenant with --tenant; `slipway whoami` lists those of %s", who.Actor.Name)
	case who.Tenant != "":
		want = who.Tenant
	default:
		want = ci.DefaultTenant
	}
	t := a.cfg.Store.View().Tenant(want)
	if t == nil || !who.knows(want) {
		return nil, ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", want)
	}
	if err := who.authorize(want); err != nil {
		return nil, err
	}
	return t, nil
}

// reusable returns the reader of the reusable workflows that a file sent by a member calls.
func (a *API) reusable(ctx context.Context, tenant ci.TenantID, include spec.IncludeFunc) actions.Reader {
	return actions.FromIncludes(include, a.cfg.RemoteWorkflows(ctx, tenant, ci.TrustMember, ""))
}

// parse parses the workflow file. If it is invalid, the error's details list the problems.
func (a *API) parse(req *pb.SubmitRunRequest, include spec.IncludeFunc, read actions.Reader) (*ci.Workflow, spec.Problems, error) {
	src := req.GetWorkflowYaml()
	if strings.TrimSpace(src) == "" {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "workflow_yaml", "cannot submit a run: the workflow file is empty")
	}
	if len(req.GetFile()) > maxName { // each problem names it
		return nil, nil, ci.FieldErrorf(ci.Invalid, "file", "cannot submit a run: the name of the file has %d bytes, the limit is %d", len(req.GetFile()), maxName)
	}
	if len(src) > spec.MaxBytes {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "workflow_yaml",
			"cannot submit a run: the workflow file has %d bytes, the limit is %d; move scripts into files of the repository", len(src), spec.MaxBytes)
	}
	w, problems := actions.Parse([]byte(src), spec.Options{File: req.GetFile(), Fencing: a.cfg.Fencing, Include: include}, read)
	if err := problems.Err(); err != nil {
		return nil, nil, wire.WithProblems(shortened(err, problems), messages(problems))
	}
	if !w.Dispatch && w.Actions == nil { // few GitHub Actions files list workflow_dispatch, and all can be tried
		return nil, nil, ci.FieldErrorf(ci.Conflict, "workflow_yaml",
			"cannot submit a run of %s: it has on.dispatch: false, so only events start it", w.Name)
	}
	return w, problems, nil
}

// maxText bounds an error's message in bytes. Some transports carry it in a
// header; the whole list is in the detail.
const maxText = 6 << 10

func shortened(err error, problems spec.Problems) error {
	e, isKnown := errors.AsType[*ci.Error](err)
	if !isKnown || len(e.Msg) <= maxText {
		return err
	}
	var b strings.Builder
	b.WriteString("cannot use this workflow:")
	errs := problems.Errors()
	for i, p := range errs {
		p.Excerpt = ""
		line := "\n" + p.String()
		if b.Len()+len(line) > maxText {
			fmt.Fprintf(&b, "\nand %d more", len(errs)-i)
			break
		}
		b.WriteString(line)
	}
	return &ci.Error{Kind: e.Kind, Field: e.Field, Msg: b.String()}
}

func messages(problems spec.Problems) []*pb.Problem {
	out := make([]*pb.Problem, 0, len(problems))
	for _, p := range problems {
		out = append(out, &pb.Problem{
			File: p.File, Line: int32(p.Line), Column: int32(p.Col), Severity: string(p.Severity),
			Code: p.Code, Message: p.Msg, Hint: p.Hint, Excerpt: p.Excerpt,
		})
	}
	return out
}

// directoryOf returns the directory of a submitted workflow whose file is DIR/.slipway/NAME in its source, or "".
func directoryOf(file string) string {
	dir, inProject := strings.CutSuffix(path.Dir(file), "/.slipway")
	clean, err := links.CleanDir(dir)
	if !inProject || path.IsAbs(file) || err != nil {
		return ""
	}
	return clean
}

// fileInRepository returns the path of a submitted workflow if that is in a directory for workflows, or "".
func fileInRepository(file string) string {
	isWorkflow := path.Base(path.Dir(file)) == ".slipway" || ci.ActionsPath(file) != ""
	if !isWorkflow || !filepath.IsLocal(file) {
		return ""
	}
	return path.Clean(file)
}
