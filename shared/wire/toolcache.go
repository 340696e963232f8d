package wire

import (
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func toolGrantMessages(grants []ci.ToolCacheGrant) (all []*pb.WireToolCacheGrant) {
	scope := func(s ci.ToolCacheScope) *pb.WireToolCacheScope {
		return &pb.WireToolCacheScope{Trust: s.Trust, Generation: s.Generation, PublicKey: s.PublicKey}
	}
	for _, g := range grants {
		m := &pb.WireToolCacheGrant{Tool: g.Tool, Owner: valid(g.Owner), Step: g.Step, Write: scope(g.Write), Seed: g.Seed}
		for _, s := range g.Read {
			m.Read = append(m.Read, scope(s))
		}
		all = append(all, m)
	}
	return all
}

func toolGrantsFrom(messages []*pb.WireToolCacheGrant) (all []ci.ToolCacheGrant) {
	scope := func(m *pb.WireToolCacheScope) ci.ToolCacheScope {
		return ci.ToolCacheScope{Trust: m.GetTrust(), Generation: m.GetGeneration(), PublicKey: m.GetPublicKey()}
	}
	for _, m := range messages {
		g := ci.ToolCacheGrant{Tool: m.GetTool(), Owner: m.GetOwner(), Step: m.GetStep(), Write: scope(m.GetWrite()), Seed: m.GetSeed()}
		for _, s := range m.GetRead() {
			g.Read = append(g.Read, scope(s))
		}
		all = append(all, g)
	}
	return all
}

func toolUseMessages(uses []ci.ToolCacheUse) (all []*pb.WireToolCacheUse) {
	for _, u := range uses {
		all = append(all, &pb.WireToolCacheUse{
			Tool: u.Tool, Hits: u.Hits, Misses: u.Misses, HitBytes: u.HitBytes, Downloaded: u.Downloaded, Uploaded: u.Uploaded,
		})
	}
	return all
}

func toolUsesFrom(messages []*pb.WireToolCacheUse) (all []ci.ToolCacheUse) {
	for _, m := range messages {
		all = append(all, ci.ToolCacheUse{
			Tool: m.GetTool(), Hits: m.GetHits(), Misses: m.GetMisses(), HitBytes: m.GetHitBytes(), Downloaded: m.GetDownloaded(), Uploaded: m.GetUploaded(),
		})
	}
	return all
}

// toolCaches renders an attempt's counts for the public API.
func toolCaches(uses []ci.ToolCacheUse) (all []*pb.ToolCacheUse) {
	for _, u := range uses {
		all = append(all, &pb.ToolCacheUse{
			Tool: u.Tool, Hits: float64(u.Hits), Misses: float64(u.Misses), HitBytes: float64(u.HitBytes),
			DownloadedBytes: float64(u.Downloaded), UploadedBytes: float64(u.Uploaded),
		})
	}
	return all
}
