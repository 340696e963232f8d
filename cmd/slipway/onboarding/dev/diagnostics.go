package dev

import "github.com/slipway-ci/slipway/shared/cluster/diagnostics"

// describe returns the flags for `slipway doctor --bundle`, because a dev fleet has no configuration file.
func (o options) describe() diagnostics.Settings {
	flags := struct {
		Data      string `key:"data"`
		Listen    string `key:"listen"`
		NoDocker  bool   `key:"no-docker"`
		NoEngines bool   `key:"no-private-engines"`
		PublicURL string `key:"public-url"`
		S3        string `key:"s3-endpoint"`
		Bucket    string `key:"s3-bucket"`
		Reclaim   string `key:"reclaim"`
	}{o.data, o.listen, o.noDocker, o.noEngines, o.publicURL, o.s3, o.bucket, o.reclaim}
	return diagnostics.Describe(flags, []string{"data", "listen", "public-url", "s3-endpoint", "s3-bucket", "reclaim"})
}
