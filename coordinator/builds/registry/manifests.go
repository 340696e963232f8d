package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// origin is the first line of a manifest's object. The manifest follows it unchanged.
type origin struct {
	MediaType string
	Trust     ci.Trust `json:",omitempty"`
	Run       ci.RunID `json:",omitempty"`
	By        string
	At        time.Time
}

func manifestKey(repo string, d digest.Digest) string {
	return dirManifests + repoKey(repo) + digestKey(d)
}

func referrerKey(repo string, subject, d digest.Digest) string {
	return dirReferrers + repoKey(repo) + digestKey(subject) + "/" + digestKey(d)
}

func (s space) manifest(ctx context.Context, repo string, d digest.Digest) (origin, []byte, error) {
	data, err := s.read(ctx, manifestKey(repo, d))
	if notFound(err) {
		err = s.unknownImage(repo, reference{digest: d})
	}
	if err != nil {
		return origin{}, nil, err
	}
	var o origin
	line, body, _ := bytes.Cut(data, []byte("\n"))
	err = s.decode(manifestKey(repo, d), line, &o)
	return o, body, err
}

func (s space) unknownImage(repo string, ref reference) error {
	hint := "`slipway image ls` lists the tenant's images"
	if s.fork {
		hint = "a run of a fork's pull request can use only the images that it has pushed"
	}
	return refusal(ci.NotFound, codeManifestUnknown, "there is no image %s%s; %s", s.fullName(repo), ref, hint)
}

func (c *call) getManifest() error {
	ctx := c.r.Context()
	ref, err := parseReference(c.route.last)
	if err != nil {
		return err
	}
	d := ref.digest
	if ref.tag != "" {
		t, err := c.tag(ctx, ref.tag)
		if err != nil {
			return err
		}
		if err := c.authorize(resolve, c.fullName(c.repo)+ref.String(), t.trust); err != nil {
			return err
		}
		err = c.checkLayerCache(ctx, t)
		if err != nil {
			return err
		}
		d = t.digest
	}
	o, body, err := c.manifest(ctx, c.repo, d)
	if err != nil {
		return err
	}
	if ref.tag != "" || c.r.Method != http.MethodHead {
		err = c.noteRead(ctx, d, ref.tag != "")
		if err != nil {
			return err
		}
	}
	// A client that finds a manifest skips its push.
	if c.r.Method == http.MethodHead && c.mayPush() && !c.isPinned(d) {
		if err := c.pin(ctx, d); err != nil {
			return err
		}
		if o, body, err = c.manifest(ctx, c.repo, d); err != nil {
			return err
		}
	}
	h := c.w.Header()
	h.Set("Content-Type", o.MediaType)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Docker-Content-Digest", d.String())
	if c.r.Method != http.MethodHead {
		_, _ = c.w.Write(body) // the client may have disconnected
	}
	return nil
}

func (c *call) putManifest() error {
	ctx := c.r.Context()
	ref, err := parseReference(c.route.last)
	if err != nil {
		return err
	}
	// After a refusal, Docker 20.10 tries schema 1 and shows only the second error. So the checks
	// that do not depend on the format come first.
	previous, err := c.checkTag(ctx, ref.tag)
	if err != nil {
		return err
	}
	acct := c.account(c.space)
	if err := acct.acquireBuffer(ctx); err != nil {
		return err
	}
	defer acct.buffers.Release(1)
	body, err := io.ReadAll(io.LimitReader(c.r.Body, maxManifest+1))
	if err != nil {
		return invalidManifest("cannot read the manifest: %w", err)
	}
	if len(body) > maxManifest {
		return refusal(ci.Invalid, codeManifestTooLarge, "the manifest is larger than the limit of %d MiB", maxManifest>>20)
	}
	d := digest.FromBytes(body)
	if ref.digest != "" {
		if d = ref.digest.Algorithm().FromBytes(body); d != ref.digest {
			return refusal(ci.Invalid, codeDigestInvalid, "the manifest has the digest %s, not %s", d, ref.digest)
		}
	}
	if err := c.reserve(ctx, manifestKey(c.repo, d), int64(len(body))); err != nil {
		return err
	}
	defer c.settle(manifestKey(c.repo, d))
	doc, err := parseManifest(c.r.Header.Get("Content-Type"), body)
	if err != nil {
		return err
	}
	if err := c.commitManifest(ctx, d, doc, body, ref.tag); err != nil {
		return err
	}
	moved := previous != "" && previous != d
	movedByRun := moved && c.caller.trust == ci.TrustProtected && !isLayerCache(ref.tag)
	if c.caller.Actor.Person() || movedByRun {
		name := c.fullName(c.repo)
		if ref.tag != "" {
			name += ref.String()
		}
		entry := &state.RecordImageChange{Tenant: c.tenant.ID, Action: "image.push", After: name + "@" + d.String()}
		if movedByRun {
			entry.Action = "image.move"
			entry.Run = c.caller.run
			entry.After += " from " + c.caller.origin.String()
		}
		if moved {
			entry.Before = name + "@" + previous.String()
		}
		c.audit(ctx, c.caller.Actor, entry)
	}
	if doc.subject != "" {
		c.w.Header().Set("OCI-Subject", doc.subject.String())
	}
	c.setLocation("manifests/" + d.String())
	c.w.Header().Set("Docker-Content-Digest", d.String())
	c.w.WriteHeader(http.StatusCreated)
	return nil
}

// commitManifest stores a manifest whose content is complete, and then its tag, if any.
func (p repository) commitManifest(ctx context.Context, d digest.Digest, doc document, body []byte, tag string) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	release, err := p.claim(ctx, append(doc.references(), d))
	if err != nil {
		return err
	}
	defer release()
	if err := p.checkContent(ctx, doc); err != nil {
		return err
	}
	if err := p.pin(ctx, d); err != nil {
		return err
	}
	if doc.subject != "" {
		if err := p.write(ctx, referrerKey(p.repo, doc.subject, d), nil); err != nil {
			return err
		}
	}
	err = p.recordOrigin(ctx, d, tag)
	if err != nil {
		return err
	}
	if err := p.writeManifest(ctx, d, doc.mediaType, body); err != nil {
		return err
	}
	if tag != "" {
		if err := p.writeTag(ctx, tag, d); err != nil {
			return err
		}
	}
	p.releaseBlobs(ctx, doc.references())
	return nil
}

func (p repository) checkContent(ctx context.Context, doc document) error {
	return forEach(ctx, len(doc.blobs)+len(doc.children), func(ctx context.Context, i int) (err error) {
		var l link
		var size int64
		if i < len(doc.blobs) {
			var b content
			l = doc.blobs[i]
			b, err = p.blob(ctx, l.digest)
			size = b.Size
		} else {
			var body []byte
			l = doc.children[i-len(doc.blobs)]
			_, body, err = p.manifest(ctx, p.repo, l.digest)
			size = int64(len(body))
		}
		switch {
		case notFound(err) && l.foreign:
			return nil
		case notFound(err):
			return refusal(ci.Invalid, codeManifestBlobUnknown, "the manifest refers to %s, which has not been pushed to %s; push the image again",
				l.digest, p.fullName(p.repo))
		case err == nil && size != l.size:
			return invalidManifest("the manifest gives %s a size of %d bytes, but it has %d", l.digest, l.size, size)
		}
		return err
	})
}

// writeManifest records the latest push, except that a member never replaces an existing record.
func (p repository) writeManifest(ctx context.Context, d digest.Digest, mediaType string, body []byte) error {
	o := origin{MediaType: mediaType, Trust: p.caller.trustIn(p.tenant.ID), Run: p.caller.run, By: p.caller.Actor.Name, At: time.Now().UTC()}
	line, err := json.Marshal(o)
	if err != nil {
		return err
	}
	key, data := manifestKey(p.repo, d), append(append(line, '\n'), body...)
	if o.Trust == ci.TrustProtected {
		return p.write(ctx, key, data)
	}
	// Some stores ignore the condition of create.
	if _, err := p.read(ctx, key); !notFound(err) {
		return err
	}
	_, err = p.create(ctx, key, data)
	return err
}

func (c *call) deleteManifest() error {
	ref, err := parseReference(c.route.last)
	if err != nil {
		return err
	}
	if err := c.remove(c.r.Context(), ref); err != nil {
		return err
	}
	c.w.WriteHeader(http.StatusAccepted)
	return nil
}
