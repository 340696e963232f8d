// Package composeimages makes Docker Compose build a project's images again. Without --build, it
// uses any image that has the right name, even one that an earlier run built from another commit.
package composeimages

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
)

const timeout = 30 * time.Second

const (
	projectLabel = "com.docker.compose.project"
	hashLength   = 8
)

// Project returns a Compose project name that is unique per workspace and stable across runs. By
// default Compose uses the directory's name, which is the step's ID, so steps with the same ID would remove
// each other's containers.
func Project(step, workspace string) string {
	sum := sha256.Sum256([]byte(workspace))
	return projectPrefix(step) + hex.EncodeToString(sum[:])[:hashLength]
}

func projectPrefix(step string) string {
	return strings.ReplaceAll(strings.ToLower(step), ".", "-") + "-" // Compose rejects dots
}

// IsStale reports whether Compose has built the image of a name for a step in any workspace, and must build it again for
// another run. That covers the concurrent runs, whose images appear after Untag.
func IsStale(step, name string, labels map[string]string) bool {
	hash, ofStep := strings.CutPrefix(labels[projectLabel], projectPrefix(step))
	return ofStep && len(hash) == hashLength && strings.HasSuffix(name, ":latest")
}

// Untag removes the project's image names with the tag latest from the engine at socket. The build cache stays.
// Other tags usually contain a version, and a later step of another run may still need them.
func Untag(ctx context.Context, socket, project string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	engine := engineapi.AtSocket(socket)
	// Only the label identifies a service with its own image name, and Compose sets it only with BuildKit.
	for filter, value := range map[string]string{"reference": project + "*", "label": projectLabel + "=" + project} {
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
