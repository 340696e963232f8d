package coordinatord

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/coordinator/consensus"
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

// RecoverCommand returns `slipway cluster recover`.
func RecoverCommand(env *cli.Env) *cobra.Command {
	var dir string
	var look bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Go on with one coordinator when the majority is lost for good",
		Long: `Make this host's coordinator the only voter of its cluster, when so many others are
lost for good that no majority will ever be there again. It works on the data folder
of a coordinator that is stopped. If there are several survivors, look at each with
--dry-run first, and recover the one with the highest last term, and of these the
highest last index; empty the data folders of the others.

Changes that this coordinator had received, but no majority had confirmed, count from
then on; changes that only the lost ones had are lost. The other members can never
come back: new ones with empty data folders join as always. Make sure that the lost
ones stay off: two of three that come back together would take themselves for the
cluster.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := ownFolder(dir); err != nil {
				return err
			}
			var found survivorText
			log := slog.New(slog.NewTextHandler(env.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))
			err := consensus.Recover(filepath.Join(dir, "raft"), log, func(s consensus.Survivor) error {
				found = survivorText{
					Node: s.Node, Cluster: s.Cluster, LastTerm: s.LastTerm, LastIndex: s.LastIndex,
					Snapshot: s.Snapshot, Epoch: s.Epoch, Runs: s.Runs, Others: s.Others,
				}
				tellSurvivor(env, found)
				if look {
					return errOnlyLooked
				}
				return env.Confirm(cmd.Context(), fmt.Sprintf("make %s the only voter, and shut the others out for ever", s.Node))
			})
			if ci.KindOf(err) == ci.Conflict {
				return fmt.Errorf("nothing was changed: %w", err)
			}
			if err != nil && !errors.Is(err, errOnlyLooked) {
				return err
			}
			found.Recovered = err == nil
			return env.PrintValue(found, found.Node, func() error {
				if look {
					return nil
				}
				_, err := fmt.Fprintf(env.Out, "%s is the only voter now: start it, then start new coordinators with empty data folders\n", found.Node)
				return err
			})
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", coordinatorDefaults().DataDir, "data folder of the coordinator")
	cmd.Flags().BoolVar(&look, "dry-run", false, "only print what the folder holds")
	return cmd
}

// ownFolder refuses to work on another user's folder: what is written there would not be
// readable to the coordinator.
func ownFolder(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("cannot recover a cluster: %w", err)
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return ci.Errorf(ci.Forbidden, "%s belongs to another user: run this as the one that the coordinator runs as (sudo -u '#%d' ...)", dir, st.Uid)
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
