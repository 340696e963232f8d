package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/distribution/reference"
	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// A private engine cannot tell its client that a tag is unconfirmed, or complete a pull with the image that it has.
// The proxy therefore makes its pulls fail in an outage of Docker Hub, and then completes them itself.

// maxPullError bounds what is read of an engine's error.
const maxPullError = 16 << 10

var (
	pullPath    = lazyregexp.New(`^(/v[0-9.]+)?/images/create$`)
	refusalText = lazyregexp.New(`(?i)unauthorized|denied|authentication required|incorrect username|no match`)
)

// requireConfirmed keeps unconfirmed tags from the pulls that rescuePull can complete.
func requireConfirmed(r *http.Request) {
	if pulledHubTag(r) != nil {
		r.Header.Set("User-Agent", strings.TrimSpace(r.UserAgent()+" "+mirrorref.ConfirmedOnly))
	}
}

// pulledHubTag returns the tag of Docker Hub that a request pulls, or nil.
func pulledHubTag(r *http.Request) reference.NamedTagged {
	if r.Method != http.MethodPost || !pullPath.MatchString(r.URL.Path) {
		return nil
	}
	q := r.URL.Query()
	named, err := reference.ParseNormalizedNamed(q.Get("fromImage"))
	if err == nil && q.Get("tag") != "" {
		named, err = reference.WithTag(named, q.Get("tag")) // fails for a digest
	}
	_, pinned := named.(reference.Digested)
	if err != nil || pinned || reference.Domain(named) != mirrorref.Hub {
		return nil
	}
	tagged, _ := named.(reference.NamedTagged)
	return tagged
}

// rescuePull replaces the answer to a pull that has failed in an outage, if the mirror knows the tag.
func (p *Proxy) rescuePull(res *http.Response) {
	tag := pulledHubTag(res.Request)
	failed := res.StatusCode >= http.StatusInternalServerError || res.StatusCode == http.StatusTooManyRequests
	if tag == nil || !failed || res.Request.Header.Get(mirrorref.OwnFallbackHeader) != "" {
		return
	}
	text, _ := io.ReadAll(io.LimitReader(res.Body, maxPullError)) // the client gets what has arrived
	setBody(res, text)
	var failure struct{ Message string }
	err := json.Unmarshal(text, &failure)
	if err != nil || refusalText.MatchString(failure.Message) {
		return
	}
	digest, err := p.useUnconfirmed(res.Request.Context(), tag, res.Request.URL.Query().Get("platform"))
	if err != nil {
		p.cfg.Log.Debug("cannot pull from the cluster's mirror", "image", tag.String(), "err", err)
		return
	}
	var stream bytes.Buffer
	for _, status := range []string{mirrorref.Outdated(reference.FamiliarString(tag), failure.Message), "Digest: " + digest} {
		_ = json.NewEncoder(&stream).Encode(map[string]string{"status": status}) // strings always encode
	}
	res.StatusCode = http.StatusOK
	setBody(res, stream.Bytes())
}

func setBody(res *http.Response, body []byte) {
	_ = res.Body.Close()
	res.Body = io.NopCloser(bytes.NewReader(body))
	res.ContentLength = -1
	res.Header.Del("Content-Length")
}

// useUnconfirmed gives the engine a tag that the mirror offers, and returns its digest.
// An image that the engine has pulled keeps the tag, because it may be newer than the mirror's.
func (p *Proxy) useUnconfirmed(ctx context.Context, tag reference.NamedTagged, platform string) (string, error) {
	var offered struct{ Descriptor struct{ Digest string } }
	lookup := mirrorref.HubFallbackAddress + "/" + mirrorref.LookupPrefix + reference.Path(tag) + ":" + tag.Tag()
	err := p.callEngine(ctx, http.MethodGet, "/distribution/"+lookup+"/json", nil, &offered)
	if err != nil {
		return "", err
	}
	own, err := p.pulledDigest(ctx, tag, platform)
	if err != nil || own != "" {
		return own, err
	}
	pinned := tag.Name() + "@" + offered.Descriptor.Digest
	progress, err := p.api.ImagePull(ctx, pinned, imagetypes.PullOptions{Platform: platform})
	if err != nil {
		return "", err
	}
	defer progress.Close()
	_, _ = io.Copy(io.Discard, progress) // after a failure, there is no image to tag
	// Another step may have pulled the tag meanwhile.
	own, err = p.pulledDigest(ctx, tag, platform)
	if err != nil || own != "" {
		return own, err
	}
	return offered.Descriptor.Digest, p.api.ImageTag(ctx, pinned, tag.String())
}

// pulledDigest returns the digest of the engine's image with a tag, or "" if it has none from that repository.
func (p *Proxy) pulledDigest(ctx context.Context, tag reference.NamedTagged, platform string) (string, error) {
	r, err := p.names.record()
	if err != nil || r.Names[runimage.Name(tag.String())].Built() { // the containerd store gives any image a digest
		return "", err
	}
	var own struct {
		RepoDigests  []string
		Architecture string
	}
	err = p.callEngine(ctx, http.MethodGet, "/images/"+tag.String()+"/json", nil, &own)
	answer, ok := asEngineError(err)
	if ok && answer.status == http.StatusNotFound {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	if platform != "" && !slices.Contains(strings.Split(platform, "/"), own.Architecture) {
		return "", errors.New("the engine has the tag for another platform")
	}
	for _, name := range own.RepoDigests {
		digest, found := strings.CutPrefix(name, reference.FamiliarName(tag)+"@")
		if found {
			return digest, nil
		}
	}
	return "", nil
}
