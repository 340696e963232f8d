package runcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// explainRelease says why a run of this directory's release workflow will produce no release, if that is so.
func explainRelease(ctx context.Context, env *cli.Env, f options, args []string, run *pb.Run) {
	if env.Quiet || f.file != "" {
		return
	}
	text, err := os.ReadFile(serviceview.FilePath(ctx))
	if err != nil {
		return
	}
	if note := releaseNote(text, strings.Join(args, ""), run); note != "" {
		fmt.Fprintln(env.Err, "note:", note)
	}
}

// releaseNote takes the command's WORKFLOW argument, which may be empty.
func releaseNote(serviceFile []byte, argument string, run *pb.Run) string {
	file, _ := spec.ParseService(serviceFile, spec.Options{File: spec.ServicePath}) // `slipway lint` reports its problems
	if file == nil || file.Release == nil || run.GetTrust() == ci.TrustProtected.String() {
		return ""
	}
	base := path.Base(argument)
	if !slices.Contains([]string{run.GetWorkflow(), base, strings.TrimSuffix(base, path.Ext(base))}, file.Release.Workflow) {
		return ""
	}
	return fmt.Sprintf("this run produces no release of %s, which needs a protected ref of a linked repository\n"+
		"  push to the default branch, or use: slipway run %s --repo URL --ref BRANCH", file.Service, cmp.Or(argument, file.Release.Workflow))
}
