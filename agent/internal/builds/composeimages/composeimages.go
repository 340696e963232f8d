// Package composeimages makes Docker Compose build a project's images again. Without --build, it
// uses any image that has the right name, even one that an earlier run built from another commit.
package composeimages

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/internal/builds/engineapi"
)

const timeout = 30 * time.Second

// Untag removes the project's image names with the tag latest from the engine at socket. The build cache stays.
// Other tags usually contain a version, and a later step of another run may still need them.
func Untag(ctx context.Context, socket, project string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	engine := engineapi.AtSocket(socket)
	// Only the label identifies a service with its own image name, and Compose sets it only with BuildKit.
	for filter, value := range map[string]string{"reference": project + "*", "label": "com.docker.compose.project=" + project} {
		images, err := engine.Images(ctx, filter, value)
		if err != nil {
			return err
		}
		for _, image := range images {
			if err := untagLatest(ctx, engine, image.RepoTags); err != nil {
				return err
			}
		}
	}
	return nil
}

func untagLatest(ctx context.Context, engine engineapi.Client, names []string) error {
	for _, name := range names {
		if !strings.HasSuffix(name, ":latest") {
			continue
		}
		_, err := engine.Remove(ctx, name, url.Values{"force": {"1"}, "noprune": {"1"}})
		if err != nil && !engineapi.IsNotFound(err) { // disk cleanup may have removed it
			return err
		}
	}
	return nil
}
