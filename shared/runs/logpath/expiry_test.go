package logpath

import (
	"path"
	"strings"
	"testing"
	"time"
)

const expiryRoot = "s3://bucket/prefix/c1"

func TestExpiryMarkerRoundTrip(t *testing.T) {
	at := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, step := range []string{"build", "test.1.26-linux", "a_b"} {
		p := New(expiryRoot, "shop", "run1", step, 2, 17)
		key := p.ExpiryMarker(at.In(time.FixedZone("", 3600)))
		if want := "prefix/c1/t/shop/r/_expiry/artifacts/20300102T030405Z.run1." + step + ".2-17"; key != want {
			t.Errorf("the key is %s, want %s", key, want)
		}
		if e, ok := ParseExpiry(expiryRoot, "shop", key); !ok || !e.At.Equal(at) || e.Run != "run1" || e.Attempt != p {
			t.Errorf("%s is parsed as %+v, %v", key, e, ok)
		}
		if e, ok := ParseExpiry(expiryRoot, "bank", key); ok {
			t.Errorf("another tenant's marker is parsed as %+v", e)
		}
	}
}

// A marker never leads to keys outside the runs of its tenant.
func FuzzParseExpiry(f *testing.F) {
	for _, name := range []string{"run.step.1-1", "run....1-1", "..step.1-1", "run.a/../../b.1-1", "run.step.", ""} {
		f.Add("20300102T030405Z." + name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		e, ok := ParseExpiry(expiryRoot, "shop", ExpiryMarkers(expiryRoot, "shop")+name)
		if !ok {
			return
		}
		prefix := e.Attempt.Prefix()
		if rest, below := strings.CutPrefix(prefix, Runs(expiryRoot, "shop")); !below || path.Clean(prefix) != prefix || strings.Count(rest, "/") != 2 {
			t.Errorf("%q names the attempt %s", name, prefix)
		}
	})
}
