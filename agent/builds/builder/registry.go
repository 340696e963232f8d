package builder

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	oci "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	registryTimeout = time.Minute
	maxDocument     = 16 << 20
	manifestTypes   = "application/vnd.oci.image.index.v1+json, application/vnd.oci.image.manifest.v1+json, " +
		"application/vnd.docker.distribution.manifest.list.v2+json, application/vnd.docker.distribution.manifest.v2+json"
)

var errUnavailable = errors.New("the cluster's registry is unavailable")

func unavailable(err error) bool { return errors.Is(err, errUnavailable) }

// clusterRegistry reads and edits metadata in the cluster's registry, with the attempt's access. The engine could
// read an image's labels only by pulling its layers. Repositories are named TENANT/NAME.
// Errors wrap errNotFound, or errUnavailable if a retry can help.
type clusterRegistry struct {
	client *http.Client
	login  ci.RegistryLogin
}

func newClusterRegistry(job *buildjob.Job) *clusterRegistry {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", job.RegistrySocket)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: dial}, Timeout: registryTimeout}
	return &clusterRegistry{client: client, login: loginFor(job, job.Registry)}
}

// document is the body of a request or a response.
type document struct {
	mediaType string
	digest    string
	data      []byte
}

func (r *clusterRegistry) call(ctx context.Context, method, path string, body document) (document, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+ci.RegistryHost+"/v2/"+path, bytes.NewReader(body.data))
	if err != nil {
		return document{}, err
	}
	req.SetBasicAuth(r.login.Username, r.login.Password)
	req.Header.Set("Accept", manifestTypes)
	if body.mediaType != "" {
		req.Header.Set("Content-Type", body.mediaType)
	}
	res, err := r.client.Do(req)
	if err != nil {
		return document{}, fmt.Errorf("%w: %w", errUnavailable, errors.Unwrap(err))
	}
	defer res.Body.Close()
	data, err := io.ReadAll(io.LimitReader(res.Body, maxDocument))
	if err != nil {
		return document{}, fmt.Errorf("%w: %w", errUnavailable, err)
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		return document{}, registryError(res, data)
	}
	return document{mediaType: res.Header.Get("Content-Type"), digest: res.Header.Get("Docker-Content-Digest"), data: data}, nil
}

func registryError(res *http.Response, data []byte) error {
	var body struct{ Errors [1]struct{ Message string } }
	_ = json.Unmarshal(data, &body) // the status is the fallback
	message := cmp.Or(body.Errors[0].Message, res.Status)
	switch {
	case res.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%w: %s", errNotFound, message)
	case res.StatusCode == http.StatusTooManyRequests, res.StatusCode >= http.StatusInternalServerError:
		return fmt.Errorf("%w: %s", errUnavailable, message)
	default:
		return errors.New(message)
	}
}

func (r *clusterRegistry) getJSON(ctx context.Context, path string, into any) error {
	found, err := r.call(ctx, http.MethodGet, path, document{})
	if err != nil {
		return err
	}
	return json.Unmarshal(found.data, into)
}

// manifest returns the manifest with a tag or a digest.
func (r *clusterRegistry) manifest(ctx context.Context, repository, version string) (document, error) {
	return r.call(ctx, http.MethodGet, repository+"/manifests/"+version, document{})
}

// imageConfig is what the builder reads of an image's configuration in the registry.
type imageConfig struct {
	Architecture string
	Config       struct{ Labels map[string]string }
	RootFS       oci.RootFS
	History      []historyEntry
	InlineCache  []byte `json:"moby.buildkit.cache.v0"`

	layers []oci.Descriptor // from the manifest
}

type historyEntry struct {
	Created    string
	CreatedBy  string `json:"created_by"`
	EmptyLayer bool   `json:"empty_layer"`
}

// config returns the configuration of an image, or of the first image of an index.
func (r *clusterRegistry) config(ctx context.Context, repository string, manifest document) (imageConfig, error) {
	var parts struct {
		Config    struct{ Digest string }
		Layers    []oci.Descriptor
		Manifests []struct{ Digest string }
	}
	err := json.Unmarshal(manifest.data, &parts)
	if err == nil && len(parts.Manifests) > 0 {
		err = r.getJSON(ctx, repository+"/manifests/"+parts.Manifests[0].Digest, &parts)
	}
	if err != nil {
		return imageConfig{}, err
	}
	config := imageConfig{layers: parts.Layers}
	err = r.getJSON(ctx, repository+"/blobs/"+parts.Config.Digest, &config)
	return config, err
}

// tagsAfter returns the first page of the tags that sort after a tag.
func (r *clusterRegistry) tagsAfter(ctx context.Context, repository, tag string) ([]string, error) {
	var list struct{ Tags []string }
	err := r.getJSON(ctx, repository+"/tags/list?last="+tag, &list)
	return list.Tags, err
}

func (r *clusterRegistry) putBlob(ctx context.Context, repository string, blob document) error {
	blob.mediaType = "application/octet-stream"
	_, err := r.call(ctx, http.MethodPost, repository+"/blobs/uploads/?digest="+blob.digest, blob)
	return err
}

func (r *clusterRegistry) tag(ctx context.Context, repository, tag string, manifest document) error {
	_, err := r.call(ctx, http.MethodPut, repository+"/manifests/"+tag, manifest)
	return err
}

func (r *clusterRegistry) untag(ctx context.Context, repository, tag string) error {
	_, err := r.call(ctx, http.MethodDelete, repository+"/manifests/"+tag, document{})
	return err
}
