package coordinator

import "github.com/slipway-ci/slipway/coordinator/runs/usage"

// wireUsage creates the usage history. It needs the archive and the reader of results.
func (c *coordinator) wireUsage() {
	c.usage = usage.New(usage.Config{
		Bucket: c.bucket, Root: c.root, Prefix: c.key("usage/"),
		View: c.store.View, Archived: c.archive.Archive.Run, Results: c.results, Log: c.cfg.Log,
	})
	c.archive.Recorder = c.usage
}
