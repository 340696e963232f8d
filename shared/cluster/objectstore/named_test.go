package objectstore

import "testing"

// The address of an object is the one that the library makes, which knows where a name
// before the host's leads nowhere.
func TestWhereTheBucketStands(t *testing.T) {
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{Bucket: "b"}, "https://b.s3.eu-west-1.amazonaws.com/k"},
		{Config{Bucket: "b.c"}, "https://s3.eu-west-1.amazonaws.com/b.c/k"},
		{Config{Bucket: "b", Endpoint: "http://store:9000"}, "http://b.store:9000/k"},
		{Config{Bucket: "b", Endpoint: "http://10.0.0.5:9000"}, "http://10.0.0.5:9000/b/k"},
		{Config{Bucket: "b", Endpoint: "http://[::1]:9000"}, "http://[::1]:9000/b/k"},
		{Config{Bucket: "b", Endpoint: "http://store", PathStyle: true}, "http://store/b/k"},
	} {
		c.cfg.Region, c.cfg.AccessKey, c.cfg.SecretKey = "eu-west-1", "a", "s"
		s, err := Open(t.Context(), c.cfg)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.target("k", "").String(); got != c.want {
			t.Errorf("%s at %q: %s, want %s", c.cfg.Bucket, c.cfg.Endpoint, got, c.want)
		}
		s.Close()
	}
}
