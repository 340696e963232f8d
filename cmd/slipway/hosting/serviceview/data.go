package serviceview

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Data prints the tables of a service's databases and scheduled backups, each after an empty line.
func Data(env *cli.Env, data *pb.ServiceData) error {
	var databases, backups [][]string
	for _, db := range data.GetDatabases() {
		databases = append(databases, []string{
			db.GetName(), db.GetType(), db.GetState(), cmp.Or(db.GetImage(), "-"), cmp.Or(db.GetVariable(), "-"),
			cmp.Or(db.GetVolume(), "-"), cmp.Or(db.GetAgent(), "-"),
		})
	}
	for _, b := range data.GetBackups() {
		last, due := "none", "-"
		if good := b.GetLastGood(); good != nil {
			last = render.Ago(good.GetStartedAt(), time.Now()) + ", " + ci.Size(good.GetStoredBytes())
		}
		if b.GetDueAt() != nil {
			due = b.GetDueAt().AsTime().UTC().Format("2006-01-02 15:04 UTC")
		}
		verified := "none"
		if b.GetLastVerified() != nil {
			verified = render.Ago(b.GetLastVerified().GetVerifiedAt(), time.Now())
		}
		backups = append(backups, []string{
			b.GetVolume(), b.GetSchedule(), strconv.Itoa(int(b.GetKeep())), b.GetState(), last, verified, unprotected(b.GetRecoveryPoint()), due,
		})
	}
	table := func(rows [][]string, header ...string) error {
		if len(rows) == 0 {
			return nil
		}
		fmt.Fprintln(env.Out)
		return render.Table(env.Out, header, rows)
	}
	if err := table(databases, "DATABASE", "TYPE", "STATE", "IMAGE", "VARIABLE", "VOLUME", "AGENT"); err != nil {
		return err
	}
	return table(backups, "BACKUP OF", "SCHEDULE", "KEEP", "STATE", "LAST GOOD", "VERIFIED", "AT RISK", "DUE")
}

// HoldsData reports whether a volume has the current data of a service, as opposed to a copy.
func HoldsData(v *pb.Volume) bool { return v.GetState() == "in_use" || v.GetState() == "unused" }

// unprotected says which writes the loss of a host would lose now.
func unprotected(recoveryPoint *timestamppb.Timestamp) string {
	if recoveryPoint == nil {
		return "everything"
	}
	return "last " + max(time.Since(recoveryPoint.AsTime()), time.Second).Round(time.Second).String()
}
