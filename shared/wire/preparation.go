package wire

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func preparationMessages(parts []ci.PreparationPart) (all []*pb.WirePreparationPart) {
	for _, p := range parts {
		all = append(all, &pb.WirePreparationPart{
			Kind: p.Kind, Name: valid(p.Name), StartedAt: stamp(p.StartedAt), DurationNanos: int64(p.Duration), Bytes: p.Bytes,
		})
	}
	return all
}

func preparationFrom(messages []*pb.WirePreparationPart) (all []ci.PreparationPart) {
	for _, m := range messages {
		all = append(all, ci.PreparationPart{
			Kind: m.GetKind(), Name: m.GetName(), Bytes: m.GetBytes(),
			StartedAt: unstamp(m.GetStartedAt()), Duration: time.Duration(m.GetDurationNanos()),
		})
	}
	return all
}

func preparation(parts []ci.PreparationPart) (all []*pb.PreparationPart) {
	for _, p := range parts {
		all = append(all, &pb.PreparationPart{
			Kind: p.Kind, Name: p.Name, StartedAt: stamp(p.StartedAt), Seconds: p.Duration.Seconds(), DownloadedBytes: float64(p.Bytes),
		})
	}
	return all
}
