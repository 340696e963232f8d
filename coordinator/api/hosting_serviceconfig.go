package api

import (
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func renderConfig(d *service.Deployment) (out []*pb.ConfigEntry) {
	for _, e := range configdiff.Config(d, true) {
		out = append(out, &pb.ConfigEntry{Key: e.Key, Value: e.Value})
	}
	return out
}

func renderConfigChanges(changes []configdiff.Change) (out []*pb.ConfigChange) {
	for _, c := range changes {
		out = append(out, &pb.ConfigChange{Key: c.Key, From: c.From, To: c.To})
	}
	return out
}
