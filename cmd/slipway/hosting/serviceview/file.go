// Package serviceview holds what the hosting commands share: finding the service file,
// tables, and following a rollout.
package serviceview

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/shared/spec"
)

// FilePath returns where the service file is expected: in the nearest directory with a
// .slipway, else at the root of the git work tree.
func FilePath(ctx context.Context) string {
	return filepath.Join(worktree.ProjectDir(ctx), filepath.FromSlash(spec.ServicePath))
}

// ServiceFlag adds --service to a command. Pass its value to DefaultService.
func ServiceFlag(cmd *cobra.Command, name *string) {
	cmd.Flags().StringVarP(name, "service", "s", "", "`NAME` of the service (default from "+spec.ServicePath+", then your only service)")
}

// DefaultService returns name if it is set, else the service of the service file. Without a
// file it returns "", which makes the server choose the caller's only service.
func DefaultService(ctx context.Context, name string) (string, error) {
	if name != "" {
		return name, nil
	}
	path := FilePath(ctx)
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) || err == nil && !spec.IsService(path, text):
		return "", nil
	case err != nil:
		return "", fmt.Errorf("cannot read the service file: %w", err)
	}
	if name = spec.ServiceName(text); name == "" {
		return "", cli.Usagef("cannot read the service's name from %s; check it with `slipway lint`, or use --service", path)
	}
	return name, nil
}
