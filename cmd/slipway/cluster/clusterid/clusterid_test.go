package clusterid

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func TestCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		host    Host
		refusal string
	}{
		"first start":                    {Host{}, ""},
		"released configuration":         {Host{Found: "a", Installed: true}, ""},
		"its own secret":                 {Host{Configured: "a", Found: "a"}, ""},
		"another cluster's secret":       {Host{Configured: "a", Found: "b"}, "is of cluster b"},
		"lost secret":                    {Host{Configured: "a"}, "belongs to cluster a"},
		"lost secret, learned ID":        {Host{Learned: "a"}, "belongs to cluster a"},
		"lost secret, earlier installer": {Host{Installed: true}, "was installed with"},
		"cluster init after a loss":      {Host{Learned: "a", Found: "b"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			err := c.host.Check()
			if c.refusal == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if ci.KindOf(err) != ci.Conflict || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want a conflict with %q", err, c.refusal)
			}
		})
	}
}

func TestIn(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	deleted, cluster, nested := id.New(), id.New(), id.New()
	for _, key := range []string{"0", "00/x", deleted + "/t/log", cluster + "/audit/1", cluster + Marker, "team/" + nested + Marker} {
		_, err := bucket.Put(t.Context(), key, strings.NewReader(""), 0, objectstore.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	for prefix, want := range map[string][]string{"": {cluster}, "team/": {nested}, "new/": nil} {
		got, err := In(t.Context(), bucket, prefix)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("below %q: %v, %v", prefix, got, err)
		}
	}
}

func TestRecord(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	cluster := id.New()
	own := Record{Bucket: bucket, Prefix: "team/", DataDir: "/data"}
	expect := func(when string, r Record, want string) {
		t.Helper()
		got, err := r.Load(t.Context())
		if err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", when, got, err, want)
		}
	}
	err := own.Save(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	expect("without the cluster's marker", own, "")
	_, err = bucket.Put(t.Context(), "team/"+cluster+Marker, strings.NewReader(""), 0, objectstore.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	expect("with the marker", own, cluster)
	expect("another directory", Record{Bucket: bucket, Prefix: "team/", DataDir: "/other"}, "")
	expect("another prefix", Record{Bucket: bucket, DataDir: "/data"}, "")
}
