package clustercmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

func logCommand(env *cli.Env) *cobra.Command {
	req := &pb.ListLogRequest{}
	var limit int
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Print Raft log entries as JSON lines",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := service(env)
			if err != nil {
				return err
			}
			req.Limit = int32(min(limit, 1<<20))
			res, err := cl.ListLog(cmd.Context(), req)
			if err != nil {
				return err
			}
			var errs []error
			for _, e := range res.GetEntries() {
				raw, err := entryLine(e)
				if err == nil {
					_, err = fmt.Fprintf(env.Out, "%s\n", raw)
				}
				errs = append(errs, err)
			}
			return errors.Join(errs...)
		},
	}
	cmd.Flags().Uint64Var(&req.From, "from", 0, "start at this `INDEX` (default the latest entries)")
	cmd.Flags().IntVar(&limit, "limit", 100, "print at most `N` entries, up to 1000")
	return cmd
}

// loggedEntry is an entry of the log as a line of JSON.
type loggedEntry struct {
	Index    uint64          `json:"index"`
	Term     uint64          `json:"term"`
	Type     string          `json:"type"`
	At       string          `json:"at,omitempty"`
	Cluster  float64         `json:"cluster_seconds,omitempty"`
	Bytes    int64           `json:"bytes"`
	Commands []loggedCommand `json:"commands,omitempty"`
}

type loggedCommand struct {
	Op    string          `json:"op"`
	Actor string          `json:"actor,omitempty"`
	Key   string          `json:"key,omitempty"`
	Data  json.RawMessage `json:"data,omitempty"`
}

func entryLine(e *pb.LogEntry) ([]byte, error) {
	l := loggedEntry{Index: e.GetIndex(), Term: e.GetTerm(), Type: e.GetType(), Cluster: e.GetClusterSeconds(), Bytes: e.GetBytes()}
	if e.GetAt() != nil {
		l.At = e.GetAt().AsTime().Format(time.RFC3339Nano)
	}
	for _, c := range e.GetCommands() {
		l.Commands = append(l.Commands, loggedCommand{Op: c.GetOp(), Actor: c.GetActor(), Key: c.GetKey(), Data: json.RawMessage(c.GetData())})
	}
	raw, err := json.Marshal(l)
	if err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot print entry %d: %w", e.GetIndex(), err)
	}
	return raw, nil
}
