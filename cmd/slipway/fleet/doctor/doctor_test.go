package doctor

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

func TestJudges(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for name, tc := range map[string]struct {
		got  Finding
		want State
	}{
		"room":             {judgeDisk("d", "/x", 100<<30, 1000, 900), OK},
		"little room":      {judgeDisk("d", "/x", 5<<30, 1000, 900), Warn},
		"no room":          {judgeDisk("d", "/x", 1<<30, 1000, 900), Fail},
		"no inodes":        {judgeDisk("d", "/x", 100<<30, 1000, 10), Fail},
		"btrfs":            {judgeDisk("d", "/x", 100<<30, 0, 0), OK},
		"docker":           {judgeDocker("28.5.2", Fail), OK},
		"docker 20.10":     {judgeDocker("20.10.24+dfsg1", Fail), OK},
		"old docker":       {judgeDocker("19.03.1", Fail), Fail},
		"old, not needed":  {judgeDocker("20.9", Warn), Warn},
		"clocks agree":     {judgeClock("a", time.Second), OK},
		"clock behind":     {judgeClock("a", -10*time.Second), Warn},
		"clock of a dream": {judgeClock("a", time.Hour), Fail},
		"fresh":            {Certificate(now.Add(-time.Hour), now.Add(23*time.Hour), now), OK},
		"not renewed":      {Certificate(now.Add(-23*time.Hour), now.Add(time.Hour), now), Warn},
		"ended":            {Certificate(now.Add(-25*time.Hour), now.Add(-time.Hour), now), Fail},
		"of tomorrow":      {Certificate(now.Add(time.Hour), now.Add(25*time.Hour), now), Fail},
	} {
		if tc.got.State != tc.want || (tc.got.Do == "") != (tc.want == OK) {
			t.Errorf("%s: %+v, want %s", name, tc.got, tc.want)
		}
	}
}

func TestPort(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if f := Port(t.Context(), "nodes", ln.Addr().String()); f.State != Warn {
		t.Errorf("taken: %+v", f)
	}
	if f := Port(t.Context(), "nodes", "127.0.0.1:0"); f.State != OK {
		t.Errorf("free: %+v", f)
	}
	if f := Port(t.Context(), "nodes", "192.0.2.1:0"); f.State != Fail {
		t.Errorf("of another host: %+v", f)
	}
}

func TestBucketClockReadsARefusal(t *testing.T) {
	t.Parallel()
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer store.Close()
	found := BucketClock(t.Context(), objectstore.Config{Endpoint: store.URL, Region: "us-east-1", Bucket: "logs", AccessKey: "a", SecretKey: "s"})
	if !Failed(found) {
		t.Errorf("an hour's difference gives %+v", found)
	}
}
