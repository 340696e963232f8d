package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func digestOfDigit(digit string) string { return "sha256:" + strings.Repeat(digit, 64) }

func settleTagOp(trust ci.Trust, digit string) Op {
	return &SettleRunTag{Run: "01split", Tag: ci.RunTag{Name: "go:1", Trust: trust, Digest: digestOfDigit(digit)}}
}

// runTagOps follows splitOps.
func runTagOps() []Op {
	return []Op{&RaiseLevel{Level: RunTagsLevel}, &ClaimRunTag{Run: "01split", Tag: "go:1", Claim: "c"}, settleTagOp(ci.TrustMember, "1")}
}

func TestFirstDigestOfATagStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	later := []Op{
		settleTagOp(ci.TrustMember, "2"), settleTagOp(ci.TrustProtected, "3"),
		&ClaimRunTag{Run: "01split", Tag: "go:1", Claim: "late"},
		&SettleRunTag{Run: "01split", Tag: ci.RunTag{Name: "go:1"}},
	}
	for _, op := range slices.Concat(splitOps(t), runTagOps(), later) {
		w.must(op)
	}
	restored := New()
	err := restored.Restore(saved(t, w.s))
	if err != nil {
		t.Fatal(err)
	}
	r := restored.View().Run("01split")
	for trust, digit := range map[ci.Trust]string{ci.TrustUntrusted: "1", ci.TrustMember: "1", ci.TrustProtected: "3"} {
		got := r.Tags[r.TagIndex("go:1", trust)].Digest
		if got != digestOfDigit(digit) {
			t.Errorf("a %s step gets %s, want %s", trust, got, digestOfDigit(digit))
		}
	}
}
