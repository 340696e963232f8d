package runcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/spec"
)

// mentions reports whether the workflow or an included file contains a key. A false match
// costs only time.
func mentions(req *pb.SubmitRunRequest, key string) bool {
	texts := append(slices.Collect(maps.Values(req.GetIncludes())), req.GetWorkflowYaml())
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, key) })
}

// attachIncludes adds the files that the workflow includes, and its lock file. The server reports all other
// problems, because it may know keys that this binary does not.
func attachIncludes(ctx context.Context, env *cli.Env, req *pb.SubmitRunRequest, f options, tree *worktree.Tree) error {
	mayHaveLock := actions.Is(req.GetFile(), []byte(req.GetWorkflowYaml()))
	if !mayHaveLock && !mentions(req, "include") && !mentions(req, "/workflows/") {
		return nil
	}
	var in *worktree.Includes
	if f.file != "" {
		in = worktree.IncludesOfFile(ctx, f.file)
	} else {
		in = tree.Includes(f.local)
	}
	if !env.Quiet {
		in.Fetching = func(repo, ref string) { fmt.Fprintf(env.Err, "fetching %s at %s\n", repo, ref) }
	}
	problems := in.Parse(ctx, req.GetFile(), []byte(req.GetWorkflowYaml()))
	req.Includes = in.Files
	if in.Failed || slices.ContainsFunc(slices.Collect(maps.Values(in.Files)), func(text string) bool { return !utf8.ValidString(text) }) {
		return problems.Errors()
	}
	return nil
}

// warnOfUnmatchedPaths prints the warnings that need the files of the repository, which the server does not have.
func warnOfUnmatchedPaths(ctx context.Context, env *cli.Env, req *pb.SubmitRunRequest, f options, tree *worktree.Tree) {
	if env.Quiet || tree == nil || req.GetSha() != tree.SHA || !mentions(req, "if_changed") && !mentions(req, "paths") {
		return
	}
	commit := tree.SHA
	if f.local {
		commit = ""
	}
	_, problems := spec.Parse([]byte(req.GetWorkflowYaml()), spec.Options{
		File: req.GetFile(), Files: worktree.Files(ctx, tree.Root, commit),
		Include: spec.IncludeFunc(func(in spec.Include) ([]byte, error) { return []byte(req.GetIncludes()[in.String()]), nil }),
	})
	for _, p := range problems {
		if p.Code == spec.CodeUnmatchedPath {
			fmt.Fprintf(env.Err, "%s %s:%d:%d: %s (%s)\n", env.Style(env.Err).Paint("33", "warning:"), p.File, p.Line, p.Col, p.Msg, p.Hint)
		}
	}
}

// attachChanges adds the changed files, if a step has if_changed and the run's source is
// this work tree or one of its commits.
func attachChanges(ctx context.Context, req *pb.SubmitRunRequest, f options, tree *worktree.Tree) error {
	if tree == nil || tree.SHA == "" || req.GetSha() != tree.SHA {
		if f.changedSince != "" {
			return cli.Usagef("--changed-since needs a run of a commit in this git work tree")
		}
		return nil
	}
	if !mentions(req, "if_changed") {
		return nil
	}
	paths, known, err := tree.Changes(ctx, f.changedSince, f.local)
	if known {
		req.Changes = &pb.ChangedFiles{Paths: paths}
	}
	return err
}
