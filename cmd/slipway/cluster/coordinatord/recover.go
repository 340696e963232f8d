package coordinatord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/coordinator/cluster/consensus"
	"github.com/slipway-ci/slipway/shared/ci"
)

// survivorText is what is printed of a survivor before anything is changed.
type survivorText struct {
	Node      string   `json:"node"`
	Cluster   string   `json:"cluster"`
	LastTerm  uint64   `json:"last_term"`
	LastIndex uint64   `json:"last_index"`
	Snapshot  uint64   `json:"snapshot_index"`
	Epoch     uint64   `json:"epoch"`
	Runs      int      `json:"runs"`
	Others    []string `json:"other_members"`
	Recovered bool     `json:"recovered"`
}

var errOnlyLooked = errors.New("only looked")

type recoverOptions struct {
	dir    string
	dryRun bool
}

// RecoverCommand returns `slipway cluster recover`.
func RecoverCommand(env *cli.Env) *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster that has permanently lost its quorum",
		Long: `Make this host's coordinator the only voter, after a majority of the voters has been
permanently lost. Stop the coordinator first. The command prints what its data
directory holds and asks for confirmation unless you pass --yes. For the full procedure,
see "slipway docs operate/runbooks#recover-from-permanent-loss-of-quorum".

If several coordinators survive, inspect each with --dry-run. Recover the one with the
highest last term and, among those, the highest last index. Empty the data directories
of the others.

Changes that this coordinator received take effect even if no majority confirmed them.
Changes that only the lost coordinators had are lost. The other members can never
rejoin; add new ones with empty data directories. Keep the lost coordinators switched
off: two of three that return together would form a second cluster.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return runRecover(cmd.Context(), env, &o) },
	}
	cmd.Flags().StringVar(&o.dir, "data-dir", coordinatorDefaults().DataDir, "the coordinator's data directory `DIR`")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "print what the directory holds and change nothing")
	return cmd
}

func runRecover(ctx context.Context, env *cli.Env, o *recoverOptions) error {
	if err := ownFolder(o.dir); err != nil {
		return err
	}
	var found survivorText
	log := slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
	err := consensus.Recover(filepath.Join(o.dir, "raft"), log, func(s consensus.Survivor) error {
		found = survivorText{
			Node: s.Node, Cluster: s.Cluster, LastTerm: s.LastTerm, LastIndex: s.LastIndex,
			Snapshot: s.Snapshot, Epoch: s.Epoch, Runs: s.Runs, Others: s.Others,
		}
		tellSurvivor(env, found)
		if o.dryRun {
			return errOnlyLooked
		}
		return env.Confirm(ctx, fmt.Sprintf("make %s the only voter, and permanently remove the others", s.Node))
	})
	if ci.KindOf(err) == ci.Conflict {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if err != nil && !errors.Is(err, errOnlyLooked) {
		return err
	}
	found.Recovered = err == nil
	return env.PrintValue(found, found.Node, func() error {
		if o.dryRun {
			return nil
		}
		_, err := fmt.Fprintf(env.Out, "%s is the only voter now: start it, then start new coordinators with empty data directories\n", found.Node)
		return err
	})
}

// ownFolder refuses to work on another user's folder: what is written there would not be
// readable to the coordinator.
func ownFolder(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("cannot recover a cluster: %w", err)
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return ci.Errorf(ci.Forbidden, "%s belongs to another user: run this as the coordinator's user (sudo -u '#%d' ...)", dir, st.Uid)
	}
	return nil
}

// tellSurvivor tells a person what they are asked about.
func tellSurvivor(env *cli.Env, s survivorText) {
	if env.Output != "table" {
		return
	}
	fmt.Fprintf(env.Out, "node      %s\ncluster   %s, epoch %d\nlog       ends with term %d, index %d\nsnapshot  %d\nruns      %d\nothers    %s\n",
		s.Node, s.Cluster, s.Epoch, s.LastTerm, s.LastIndex, s.Snapshot, s.Runs, cmp.Or(strings.Join(s.Others, ", "), "-"))
}
