package api

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestFailedBackupNeedsAttention(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.serve("shop", "wiki", service.Config{
		Volumes: []service.Mount{{Name: "data", Path: "/data"}}, Backups: []service.BackupPolicy{service.DefaultBackup("data", false)},
	})
	volume := service.VolumeRef{Key: service.Key{Environment: "beta", Service: "wiki"}, Name: "data"}
	b.do(&state.StartBackup{ID: "first", Volume: volume, Scheduled: true})
	items := ask(b, "OverviewService/ListAttention", `{"service":"wiki"}`, &pb.ListAttentionResponse{}).GetItems()
	reported := slices.ContainsFunc(items, func(item *pb.Attention) bool {
		return item.GetKind() == "backup" && item.GetFailure() && strings.Contains(item.GetDetail(), "beta/wiki/data does not exist")
	})
	if !reported {
		t.Errorf("the items are %v", items)
	}
}
