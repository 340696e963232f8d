package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/render"
	"github.com/slipway-ci/slipway/internal/cluster/snapshotfile"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func saveCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "save FILE",
		Short: "Save the cluster state to a file",
		Long: `Save a consistent snapshot of the cluster state: tenants, token hashes, agents,
runs, encrypted secrets, linked repositories, services, promotions and the audit log. The
file has mode 0600 and appears only when it is complete. It never replaces another
cluster's snapshot.

A backup also needs the cluster secret, the key file of secrets, the S3 bucket and the
volumes of services. See docs/operate/backup.md.`,
		Example: `  slipway cluster snapshot save slipway.snapshot`,
		Args:    cli.Exactly(1, "a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := env.Client()
			if err != nil {
				return err
			}
			cl, err := serviceWithLeader(cmd.Context(), client)
			if err != nil {
				return err
			}
			stream, err := cl.SaveSnapshot(cmd.Context(), &pb.SaveSnapshotRequest{})
			if err != nil {
				return wire.FromConnect(err)
			}
			saved, err := writeSnapshot(args[0], stream)
			if err = errors.Join(err, stream.Close()); err != nil {
				return err
			}
			return env.PrintValue(saved, saved.File, func() error {
				_, err := fmt.Fprintf(env.Out, "saved cluster %s at index %d of epoch %d: %s, %s\n", saved.Cluster, saved.Index, saved.Epoch, saved.File, render.Size(float64(saved.Bytes)))
				return err
			})
		},
	}
}

type savedSnapshot struct {
	File    string `json:"file"`
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
	Index   uint64 `json:"index"`
	Bytes   int64  `json:"bytes"`
}

// writeSnapshot puts what the stream carries into the file, whole or not at all.
func writeSnapshot(path string, stream *connect.ServerStreamForClient[pb.SaveSnapshotResponse]) (savedSnapshot, error) {
	saved := savedSnapshot{File: path}
	err := localfile.Replace(path, 0o600, func(w io.Writer) error {
		for stream.Receive() {
			m := stream.Msg()
			if m.GetCluster() != "" {
				saved.Cluster, saved.Epoch, saved.Index = m.GetCluster(), m.GetEpoch(), m.GetIndex()
				err := checkReplaceable(path, saved.Cluster)
				if err != nil {
					return err
				}
			}
			n, err := w.Write(m.GetData())
			saved.Bytes += int64(n)
			if err != nil {
				return fmt.Errorf("cannot save the state: %w", err)
			}
		}
		if err := stream.Err(); err != nil {
			return wire.FromConnect(err)
		}
		return nil
	})
	return saved, err
}

// checkReplaceable refuses a file that is, or may be, the backup of another cluster.
func checkReplaceable(path, cluster string) error {
	const remedy = "check the server that this command calls, name another file, or move this one away"
	owner, err := snapshotOwner(path)
	if err != nil {
		return ci.Errorf(ci.Conflict, "cannot replace %s, because its cluster is unknown (%w): %s", path, err, remedy)
	}
	if owner != "" && owner != cluster {
		return ci.Errorf(ci.Conflict, "cannot replace %s: it is a snapshot of cluster %s, and this is cluster %s; %s", path, owner, cluster, remedy)
	}
	return nil
}

// snapshotOwner returns the cluster of the snapshot at path, or "" if there is no snapshot.
func snapshotOwner(path string) (string, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil || !info.Mode().IsRegular() { // reading a pipe would block
		return "", err
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return snapshotfile.Cluster(f)
}

const afterRestore = "Drains begun after the snapshot have ended, and API tokens revoked after it are valid again: check `slipway agent ls`\n" +
	"and `slipway token ls`, and drain or revoke them again.\n" +
	"If this is a new cluster, the snapshot's join tokens have expired: replace them with `slipway agent token create`, also in\n" +
	"Auto Scaling groups. Then use an admin token of the snapshot to check `slipway cluster status` for missing secret keys."

func restoreCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster state with a snapshot",
		Long: `Replace the state of all coordinators with a snapshot, while they are running. The
command asks for confirmation unless you pass --yes. The state starts a new epoch, and
agents and clients adapt automatically.

Changes made after the snapshot are lost: newer runs disappear, drains end, and tokens revoked since
then are valid again. Removed nodes stay removed.

Running steps are marked lost and stopped, and retried if their rules cover agent_lost. In the same
cluster, runs that have progressed since keep their results, and are canceled if unfinished.

Services keep running. In a new cluster, the snapshot's join tokens expire, because the
cluster cannot know which of them were used. See docs/operate/backup.md.`,
		Args: cli.Exactly(1, "a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("cannot restore: %w", err)
			}
			defer func() { _ = f.Close() }()
			if err := env.Confirm(cmd.Context(), "replace the present state by that in "+args[0]+", and lose all later runs, releases, approvals and settings"); err != nil {
				return err
			}
			client, err := env.Client()
			if err != nil {
				return err
			}
			cl, err := serviceWithLeader(cmd.Context(), client)
			if err != nil {
				return err
			}
			stream, err := cl.RestoreSnapshot(cmd.Context())
			if err != nil {
				return wire.FromConnect(err)
			}
			res, err := sendSnapshot(f, stream)
			if err != nil {
				return err
			}
			fmt.Fprintln(env.Err, afterRestore)
			return env.Print(res, fmt.Sprint(res.GetEpoch()), func() error {
				_, err := fmt.Fprintf(env.Out, "restored the state of index %d; this is epoch %d; running steps that were lost: %d\n", res.GetIndex(), res.GetEpoch(), res.GetLost())
				return err
			})
		},
	}
}

func sendSnapshot(r io.Reader, stream *connect.ClientStreamForClientSimple[pb.RestoreSnapshotRequest, pb.RestoreSnapshotResponse]) (*pb.RestoreSnapshotResponse, error) {
	part := make([]byte, 256<<10)
	for {
		n, err := io.ReadFull(r, part)
		over := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !over {
			return nil, fmt.Errorf("cannot restore: %w", err)
		}
		if stream.Send(&pb.RestoreSnapshotRequest{Data: part[:n]}) != nil || over {
			break // where sending failed, the answer says why
		}
	}
	res, err := stream.CloseAndReceive()
	if err != nil {
		return nil, wire.FromConnect(err)
	}
	return res, nil
}
