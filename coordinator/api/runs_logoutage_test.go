package api

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/runs/logs"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// lastLine is an agent that has nothing but the eighth and last line of a log.
type lastLine struct{}

func (lastLine) Tail(_ context.Context, _ ci.AttemptID, from int64, _ int, _ time.Duration) ([]logpath.Record, int64, bool, error) {
	if from < 7 {
		return nil, 7, false, ci.Errorf(ci.Unavailable, "read it from the bucket")
	}
	return []logpath.Record{{Time: time.Unix(7, 0), Stream: logpath.Stdout, Data: []byte("alive")}}, 8, true, nil
}

// silent is a bucket that does not answer.
type silent struct{ objectstore.Bucket }

func (silent) Get(ctx context.Context, key string, _, _ int64) (io.ReadCloser, error) {
	<-ctx.Done()
	return nil, ci.Errorf(ci.Unavailable, "cannot get %s: %w", key, ctx.Err())
}

// The client waits for as long as the server waits for the bucket, also where it could ask
// another member, and shows what the agent has.
func TestClientSeesLiveLinesWhileTheBucketHangs(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	b.attempt(run, "build")
	b.do(&state.CreateToken{Token: ci.Token{ID: "cli", Hash: auth.Hash("secret"), User: "cli", Role: ci.RoleAdmin}})
	b.api.cfg.Logs = adapter{logs.New(logs.Config{Bucket: silent{}, Tailer: lastLine{}, Log: slog.New(slog.DiscardHandler)})}
	for name, servers := range map[string][]string{"one member": {b.url}, "several": {b.url, strings.Replace(b.url, "127.0.0.1", "localhost", 1)}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, err := client.New(client.Config{Servers: servers, Token: "secret", Patience: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			var got []string
			err = c.Logs(t.Context(), client.Log{Run: run, Step: "build"}, func(r *client.LogRecord) error {
				got = append(got, string(r.GetData()))
				return nil
			})
			wantErr(t, "lines are missing", err, ci.Unavailable, "7 lines of the log are missing")
			if len(got) != 2 || got[1] != "alive" {
				t.Errorf("got %q", got)
			}
		})
	}
}
