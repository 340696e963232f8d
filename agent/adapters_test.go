package agent

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestCachePartitions(t *testing.T) {
	t.Parallel()
	of := func(trust ci.Trust, ref string) string {
		return cacheRequest(&wire.Assignment{Trust: trust, Source: ci.Source{Ref: ref}}, nil).Partition
	}
	if got := of(ci.TrustMember, "refs/heads/x"); got != "" {
		t.Errorf("member runs lose their existing caches to the partition %q", got)
	}
	if of(ci.TrustProtected, "refs/heads/main") != of(ci.TrustProtected, "refs/tags/v1") {
		t.Error("protected runs do not share their caches")
	}
	distinct := map[string]bool{"": true}
	for _, partition := range []string{of(ci.TrustProtected, ""), of(ci.TrustUntrusted, "refs/pull/1/head"), of(ci.TrustUntrusted, "refs/pull/2/head")} {
		if distinct[partition] {
			t.Errorf("the partition %q is shared", partition)
		}
		distinct[partition] = true
	}
}
