package engines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// cacheRepository keeps the layers of the images whose tags were retired.
const cacheRepository = "slipway-cache"

type namedImage struct {
	ID                    string
	RepoTags, RepoDigests []string
	Labels                map[string]string
}

// chosenNames returns an engine's images by the names that attempts have chosen, and by those of the
// cluster's registry, which jobs move. It omits the names from other registries.
func chosenNames(ctx context.Context, socket string) (map[string]namedImage, error) {
	var images []namedImage
	err := call(ctx, socket, http.MethodGet, "/images/json", nil, &images)
	names := map[string]namedImage{}
	for _, image := range images {
		for _, tag := range image.RepoTags {
			if !keepsTag(tag, image.RepoDigests) {
				names[tag] = image
			}
		}
	}
	return names, err
}

func keepsTag(tag string, digests []string) bool {
	repository := tag[:max(strings.LastIndexByte(tag, ':'), 0)]
	if repository == cacheRepository || repository == "<none>" {
		return true
	}
	pulled := slices.ContainsFunc(digests, func(digest string) bool { return strings.HasPrefix(digest, repository+"@") })
	return pulled && !strings.HasPrefix(repository, ci.RegistryHost+"/")
}

// retireTags removes all chosen names.
func retireTags(ctx context.Context, socket string) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	names, err := chosenNames(ctx, socket)
	if err != nil {
		return err
	}
	for name, image := range names {
		err = retireName(ctx, socket, name, image.ID)
		if err != nil {
			return err
		}
	}
	return nil
}

func retireName(ctx context.Context, socket, name, image string) error {
	err := tagImage(ctx, socket, image, cacheRepository+":"+short(name))
	if err == nil {
		err = call(ctx, socket, http.MethodDelete, "/images/"+name+"?force=1&noprune=1", nil, nil)
	}
	if err != nil && !hasStatus(err, http.StatusNotFound) {
		return fmt.Errorf("cannot remove the image name %s of an earlier job: %w", name, err)
	}
	return nil
}

func tagImage(ctx context.Context, socket, image, name string) error {
	colon := strings.LastIndexByte(name, ':')
	query := url.Values{"repo": {name[:max(colon, 0)]}, "tag": {name[colon+1:]}}
	return call(ctx, socket, http.MethodPost, "/images/"+url.PathEscape(image)+"/tag?"+query.Encode(), nil, nil)
}

// namesFile maps the image names that a run's last script left to their IDs.
func (m *Manager) namesFile(key Key) string { return m.runLink(key) + ".names" }

// saveNames records the local image names for the run's later scripts. A failure leaves an invalid file.
func (m *Manager) saveNames(ctx context.Context, key Key, p paths) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	err := os.WriteFile(m.namesFile(key), nil, 0o600)
	if err != nil {
		return err
	}
	names, err := chosenNames(ctx, p.docker())
	if err != nil {
		return err
	}
	ids := map[string]string{}
	for name, image := range names {
		if !strings.HasPrefix(name, ci.RegistryHost+"/") {
			ids[name] = image.ID
		}
	}
	data, _ := json.Marshal(ids) // plain data
	return os.WriteFile(m.namesFile(key), data, 0o600)
}

// restoreNames gives a run the images that its last script left, and hides those that Compose built for
// other runs. A name whose image is gone is removed. No other script may be attached to the engine.
func (m *Manager) restoreNames(ctx context.Context, key Key, p paths, say func(string)) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupWait)
	defer cancel()
	var saved map[string]string
	data, err := os.ReadFile(m.namesFile(key))
	if err == nil {
		err = json.Unmarshal(data, &saved)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		say("warning: the images of this run's earlier steps were not recorded, so another run may have replaced them")
	}
	names, err := chosenNames(ctx, p.docker())
	if err != nil {
		return err
	}
	for name, image := range names {
		byCompose := image.Labels["com.docker.compose.project"] != "" && !strings.HasPrefix(name, ci.RegistryHost+"/")
		id, known := saved[name]
		if id == image.ID || (!known && !byCompose) {
			continue
		}
		err = retireName(ctx, p.docker(), name, image.ID)
		if err != nil {
			return err
		}
	}
	for name, id := range saved {
		if names[name].ID == id {
			continue
		}
		err = tagImage(ctx, p.docker(), id, name)
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return fmt.Errorf("cannot restore the image name %s: %w", name, err)
		}
	}
	return nil
}

// hasOtherScript reports whether another script is attached to an engine. Build steps have no reservation.
func (m *Manager) hasOtherScript(p paths, id ci.AttemptID) bool {
	reserved := m.reservations()
	return slices.ContainsFunc(claims(p), func(other ci.AttemptID) bool { return other != id && reserved[other] != "" })
}
