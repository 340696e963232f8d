package clustercmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/snapshotfile"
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
volumes of services. See "slipway docs operate/backup".`,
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
				_, err := fmt.Fprintf(env.Out, "saved cluster %s at index %d of epoch %d: %s, %s\n", saved.Cluster, saved.Index, saved.Epoch, saved.File, ci.Size(saved.Bytes))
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

// snapshotReader reads the data of a stream, and records what it has received.
type snapshotReader struct {
	stream *connect.ServerStreamForClient[pb.SaveSnapshotResponse]
	unread []byte
	saved  savedSnapshot
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 {
		if !r.stream.Receive() {
			return 0, cmp.Or(r.stream.Err(), io.EOF)
		}
		m := r.stream.Msg()
		if m.GetCluster() != "" {
			r.saved.Cluster, r.saved.Epoch, r.saved.Index = m.GetCluster(), m.GetEpoch(), m.GetIndex()
		}
		r.unread = m.GetData()
		r.saved.Bytes += int64(len(r.unread))
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// writeSnapshot puts what the stream carries into the file, whole or not at all.
func writeSnapshot(path string, stream *connect.ServerStreamForClient[pb.SaveSnapshotResponse]) (savedSnapshot, error) {
	r := &snapshotReader{stream: stream, saved: savedSnapshot{File: path}}
	err := localfile.Replace(path, 0o600, func(w io.Writer) error {
		var head bytes.Buffer
		cluster, _ := snapshotfile.Cluster(io.TeeReader(r, &head)) // a later format has no seed that this version can compare
		cluster.ID = r.saved.Cluster
		if stream.Err() != nil {
			return wire.FromConnect(stream.Err())
		}
		err := checkReplaceable(path, cluster)
		if err != nil {
			return err
		}
		_, err = io.Copy(w, io.MultiReader(&head, r))
		if stream.Err() != nil {
			return wire.FromConnect(stream.Err())
		}
		if err != nil {
			return fmt.Errorf("cannot save the state: %w", err)
		}
		return nil
	})
	return r.saved, err
}

// checkReplaceable refuses a file that is, or may be, the backup of another cluster.
func checkReplaceable(path string, cluster snapshotfile.Identity) error {
	const remedy = "check the server that this command calls, name another file, or move this one away"
	owner, err := snapshotOwner(path)
	switch {
	case err != nil:
		return ci.Errorf(ci.Conflict, "cannot replace %s, because its cluster is unknown (%w): %s", path, err, remedy)
	case owner.ID == "":
		return nil
	case owner.ID != cluster.ID:
		return ci.Errorf(ci.Conflict, "cannot replace %s: it is a snapshot of cluster %s, and this is cluster %s; %s", path, owner.ID, cluster.ID, remedy)
	case !bytes.Equal(owner.Seed, cluster.Seed):
		return ci.Errorf(ci.Conflict, "cannot replace %s: cluster %s has been created again, and lacks the state in that file; "+
			"restore it with `slipway cluster snapshot restore`, name another file, or move this one away", path, cluster.ID)
	}
	return nil
}

// snapshotOwner returns the cluster of the snapshot at path, or the zero value if there is no snapshot.
func snapshotOwner(path string) (snapshotfile.Identity, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return snapshotfile.Identity{}, nil
	}
	if err != nil || !info.Mode().IsRegular() { // reading a pipe would block
		return snapshotfile.Identity{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return snapshotfile.Identity{}, err
	}
	defer f.Close()
	return snapshotfile.Cluster(f)
}

const afterRestore = "If this is a new cluster, the snapshot's join tokens have expired: replace them with `slipway agent token create`, also in\n" +
	"Auto Scaling groups. Then use an admin token of the snapshot to check `slipway cluster status` for missing secret keys,\n" +
	"and repeat the revocations and drains that came after the snapshot."

func restoreCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster state with a snapshot",
		Long: `Replace the state of all coordinators with a snapshot, while they are running. The
command asks for confirmation unless you pass --yes. The state starts a new epoch, and
agents and clients adapt automatically.

Newer runs and tenants disappear, and removed secrets and variables return. In the same cluster,
no one gets access that they do not have now: revocations, rotations and policies stay.

Running steps are marked lost and stopped, and retried if their rules cover agent_lost. In the same
cluster, runs that have progressed since keep their results, and are canceled if unfinished.

Services keep running. In a new cluster, the snapshot's join tokens expire, because the
cluster cannot know which of them were used. See "slipway docs operate/backup".`,
		Args: cli.Exactly(1, "a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("cannot restore: %w", err)
			}
			defer func() { _ = f.Close() }()
			if err := env.Confirm(cmd.Context(), "replace the present state by that in "+args[0]+", and lose all later runs, and later changes to variables and quotas"); err != nil {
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
