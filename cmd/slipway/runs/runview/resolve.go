package runview

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Latest stands for the newest run. No run ID contains it.
const Latest = "latest"

// RunArg returns a command's optional RUN argument.
func RunArg(args []string) string {
	if len(args) == 0 {
		return Latest
	}
	return args[0]
}

// Purpose decides what a name that fits several runs means.
type Purpose bool

const (
	// ToRead takes the newest of them, or of a commit's runs the one that decides its result.
	ToRead Purpose = false
	// ToChange refuses the name.
	ToChange Purpose = true
)

const (
	// maxCandidates bounds the runs that a name is compared with, and maxListed those that an error lists.
	maxCandidates, maxListed = 500, 10
	// minIDPart is the length from which a part of an ID selects a run to change, and a number that no run has is taken for one.
	minIDPart = 4
)

var (
	headName   = regexp.MustCompile(`^HEAD([~^][0-9]*)*$`)
	numberName = regexp.MustCompile(`^#?[1-9][0-9]{0,8}$`)
	commitName = lazyregexp.New(`^[0-9a-fA-F]{7,64}$`)
)

// Resolve returns a name that the server accepts for a run. It handles latest, HEAD, a commit and a number without its
// workflow, and says on standard error which run that is. The server itself knows IDs and names such as ci#12.
func Resolve(ctx context.Context, env *cli.Env, cl *slipway.Client, name string, purpose Purpose) (string, error) {
	return ResolveRef(ctx, env, cl, Ref{Run: name}, purpose)
}

// ResolveRef is Resolve for the run of a reference. Of the runs with a commit or number, only those with its step count.
func ResolveRef(ctx context.Context, env *cli.Env, cl *slipway.Client, ref Ref, purpose Purpose) (string, error) {
	name, r := ref.Run, resolver{ctx: ctx, cl: cl, tenant: env.Tenant, purpose: purpose}
	r.warn = func(problem string) { fmt.Fprintln(env.Err, "warning:", render.OneLine(problem)) }
	if _, _, ok := ci.ParseRunName(name); ok && env.Tenant != "" && !strings.Contains(name, ":") {
		return env.Tenant + ":" + name, nil
	}
	found, err := r.candidates(name)
	if err == nil && ref.Step != "" && name != Latest && len(found) > 1 && len(found) <= maxListed {
		found, err = r.withStep(found, ref.Step)
	}
	if err != nil || len(found) == 0 {
		return name, err
	}
	if len(found) > 1 && purpose == ToChange {
		return "", cli.Usagef("%s matches %d runs; name one of them:%s", name, len(found), list(found))
	}
	if run := found[0]; !env.Quiet {
		label := "run of " + name
		if name == Latest {
			label = "latest run"
		}
		fmt.Fprintf(env.Err, "%s: %s of %s\n", label, run.GetId(), Name(run))
		if len(found) > 1 {
			fmt.Fprintf(env.Err, "%s also matches:%s\n", name, list(found[1:]))
		}
	}
	return found[0].GetId(), nil
}

type resolver struct {
	ctx     context.Context
	cl      *slipway.Client
	tenant  string
	purpose Purpose
	// warn receives the problems of a commit that its runs do not show. It may be nil.
	warn func(string)
}

// candidates returns the runs that a name may mean, in order of preference. It returns none if the server should decide.
func (r resolver) candidates(name string) ([]*pb.Run, error) {
	switch {
	case name == Latest:
		return r.latest()
	case headName.MatchString(name):
		commit, err := r.commitOf(name)
		if err != nil {
			return nil, err
		}
		found, err := r.ofCommit(commit)
		if here := clone.Here(r.ctx); here != nil && r.purpose == ToChange { // a fork has the same commits
			found = slices.DeleteFunc(found, func(run *pb.Run) bool { return foreign(here, run) })
		}
		if err == nil && len(found) == 0 {
			err = noRunOf(name, commit)
		}
		return found, err
	case numberName.MatchString(name):
		found, err := r.numbered(strings.TrimPrefix(name, "#"))
		if err != nil || len(found) > 0 {
			return found, err
		}
		// A mistyped number must not select a run whose ID happens to end with it.
		if strings.HasPrefix(name, "#") || len(name) < minIDPart {
			return nil, ci.Errorf(ci.NotFound, "there is no run with the number %s; `slipway runs ls` lists them", name)
		}
	case r.purpose == ToChange && len(name) < minIDPart && !strings.Contains(name, "#"):
		return nil, cli.Usagef("%q is too short to select a run to change; give at least %d characters of its ID", name, minIDPart)
	}
	commit, err := r.commitOf(name)
	if commit == "" {
		return nil, err
	}
	return r.ofCommit(commit)
}

// commitOf returns the commit that HEAD or a commit ID stands for, and "" for any other name. A part of a run's ID wins.
func (r resolver) commitOf(name string) (string, error) {
	if headName.MatchString(name) {
		return clone.Commit(r.ctx, name)
	}
	if !commitName.MatchString(name) {
		return "", nil
	}
	_, _, err := GetRun(r.ctx, r.cl, name)
	if err == nil || ci.KindOf(err) != ci.NotFound {
		return "", err
	}
	return name, nil
}

func noRunOf(name, commit string) error {
	return ci.Errorf(ci.NotFound, "%s (%.8s) has no run here; one starts when the server sees the commit in a linked repository, or with `slipway run`", name, commit)
}

// withStep returns the runs that have a step, or all of them if none has it.
func (r resolver) withStep(all []*pb.Run, step string) (found []*pb.Run, _ error) {
	for _, row := range all {
		run, _, err := GetRun(r.ctx, r.cl, row.GetId())
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(run.GetSteps(), func(s *pb.Step) bool { return s.GetId() == step || s.GetGroup() == step }) {
			found = append(found, run)
		}
	}
	if len(found) == 0 {
		return all, nil
	}
	return found, nil
}

// latest returns the newest run. For a change it adds the other runs that the same
// event has started, whose order is arbitrary, and refuses a run of another repository than the one here.
func (r resolver) latest() ([]*pb.Run, error) {
	req := &pb.ListRunsRequest{Limit: 1, Tenant: r.tenant}
	res, err := r.list(req)
	if err != nil {
		return nil, err
	}
	if len(res.GetRuns()) == 0 {
		return nil, ci.Errorf(ci.NotFound, "there are no runs yet; start one with `slipway run`")
	}
	newest := res.GetRuns()[0]
	if r.purpose == ToRead || newest.GetRepo() == "" {
		return res.GetRuns(), nil
	}
	if here := clone.Here(r.ctx); here != nil && !here.Has(newest.GetRepo()) {
		return nil, cli.Usagef("the latest run is of another repository than this one; use HEAD, or name it:%s", list(res.GetRuns()))
	}
	if newest.GetEvent() == string(ci.OnDispatch) {
		return res.GetRuns(), nil
	}
	req.Limit, req.Sha, req.Before, req.SkipArchive = maxListed, newest.GetSha(), newest.GetId(), true
	earlier, err := r.list(req)
	siblings := slices.DeleteFunc(earlier.GetRuns(), func(run *pb.Run) bool {
		sameWorkflow := run.GetWorkflow() == newest.GetWorkflow() && run.GetDirectory() == newest.GetDirectory()
		return run.GetEvent() != newest.GetEvent() || run.GetRef() != newest.GetRef() || sameWorkflow
	})
	return append(res.GetRuns(), siblings...), err
}

// list returns the first page that has other runs than debug runs, without those. Only an ID names a debug run.
func (r resolver) list(req *pb.ListRunsRequest) (*pb.ListRunsResponse, error) {
	req = proto.CloneOf(req)
	for {
		res, err := ListRuns(r.ctx, r.cl, req)
		if err != nil || len(res.GetRuns()) == 0 {
			return res, err
		}
		req.Before = res.GetRuns()[len(res.GetRuns())-1].GetId()
		res.Runs = slices.DeleteFunc(res.GetRuns(), func(run *pb.Run) bool { return run.GetDebug() != nil })
		if len(res.GetRuns()) > 0 {
			return res, nil
		}
	}
}

func foreign(here *clone.Clone, run *pb.Run) bool {
	return run.GetRepo() != "" && !here.Has(run.GetRepo())
}

func (r resolver) ofCommit(sha string) ([]*pb.Run, error) {
	commit, err := r.readCommit(sha)
	if err != nil {
		return nil, err
	}
	if r.warn != nil {
		for _, problem := range commit.state.GetUnstarted() {
			r.warn(problem)
		}
	}
	return commit.runs, nil
}

// readCommit finds the runs of a commit. Those with local changes on top of it do not count.
func (r resolver) readCommit(sha string) (*CommitRuns, error) {
	res, err := r.listCommit(sha)
	if err != nil {
		return nil, err
	}
	commit := &CommitRuns{sha: sha, runs: res.GetRuns(), state: res.GetCommitState()}
	commit.runs = slices.DeleteFunc(commit.runs, func(run *pb.Run) bool { return slices.Contains(commit.state.GetReplacedRuns(), run.GetId()) })
	commit.runs = slices.DeleteFunc(commit.runs, (*pb.Run).GetDirty)
	for _, run := range commit.runs {
		leftOut, err := r.isLeftOut(run)
		if err != nil {
			return nil, err
		}
		if leftOut {
			commit.leftOut = append(commit.leftOut, run.GetId())
		}
	}
	slices.SortFunc(commit.runs, commit.byResult)
	return commit, nil
}

// listCommit includes the archived runs, because any of them can decide the commit's result. The first page lacks some
// if the bucket is slow or unavailable. A command that only selects a run then continues with a warning.
func (r resolver) listCommit(sha string) (*pb.ListRunsResponse, error) {
	req := &pb.ListRunsRequest{Tenant: r.tenant, Sha: sha, Limit: maxCandidates, CommitState: true}
	all, err := r.list(req)
	for err == nil && all.GetNext() != "" {
		if r.warn != nil {
			r.warn("older runs of the commit may be left out; `slipway runs ls --sha` lists all")
			break
		}
		req.Before = all.GetNext()
		var older *pb.ListRunsResponse
		older, err = r.list(req)
		proto.Merge(all, &pb.ListRunsResponse{Runs: older.GetRuns(), CommitState: &pb.CommitState{ReplacedRuns: older.GetCommitState().GetReplacedRuns()}})
		all.Next = older.GetNext()
	}
	return all, err
}

// numbered finds the runs with a number among the workflows that have run lately: those of this repository.
// To read, a repository without runs stands for all.
func (r resolver) numbered(number string) (found []*pb.Run, _ error) {
	res, err := r.cl.Runs().ListRuns(r.ctx, &pb.ListRunsRequest{Tenant: r.tenant, Limit: maxCandidates, SkipArchive: true})
	if err != nil {
		return nil, err
	}
	recent, here := res.GetRuns(), clone.Here(r.ctx)
	scoped := here != nil &&
		(r.purpose == ToChange || slices.ContainsFunc(recent, func(run *pb.Run) bool { return here.Has(run.GetRepo()) }))
	asked := map[string]bool{}
	for _, run := range recent {
		name := run.GetTenant() + ":" + run.GetWorkflow() + "#" + number
		if asked[name] || run.GetNumber() == 0 || scoped && foreign(here, run) {
			continue
		}
		asked[name] = true
		switch run, _, err := GetRun(r.ctx, r.cl, name); {
		case err != nil && ci.KindOf(err) != ci.NotFound:
			return nil, err
		case err == nil && (!scoped || !foreign(here, run)): // repositories share the numbers of a workflow name
			found = append(found, run)
		}
	}
	slices.SortFunc(found, func(a, b *pb.Run) int { return strings.Compare(b.GetId(), a.GetId()) })
	return found, nil
}

func list(runs []*pb.Run) string {
	var b strings.Builder
	for _, run := range runs[:min(len(runs), maxListed)] {
		line := fmt.Sprintf("%s  %s  %s  %s", ShortID(run.GetId()), Name(run), run.GetState(), render.Clip(Subject(run), subjectWidth))
		b.WriteString("\n  " + strings.TrimSpace(line))
	}
	if len(runs) > maxListed {
		fmt.Fprintf(&b, "\n  and %d more", len(runs)-maxListed)
	}
	return b.String()
}
