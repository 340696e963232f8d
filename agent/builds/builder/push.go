package builder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/distribution/reference"
	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxTries covers about a minute, which outlasts a restart of the agent or a change of leader.
	maxTries = 9
	maxTag   = 128
)

var (
	errTagMoved  = errors.New("another build has moved the tag on this host")
	pushedDigest = regexp.MustCompile(`digest: (sha256:[0-9a-f]{64})`)
	// The engine reports a registry's answer only as text.
	temporaryText = lazyregexp.New(`(?i)connection (refused|reset)|broken pipe|closed network connection|timeout|\bEOF\b|unavailable|` +
		`bad gateway|internal server error|status:? 5\d\d|too ?many ?requests|upload unknown|server misbehaving|temporary failure`)
	refusalText = regexp.MustCompile(`(?i)unauthorized|denied|authentication required|no basic auth|forbidden`)
)

func temporary(err error) bool {
	return errors.Is(err, errTagMoved) || !errors.Is(err, errEngineLost) && temporaryText.MatchString(err.Error())
}

// retry repeats try while its error is one for which again reports true.
func (b *builder) retry(ctx context.Context, try func() error, again func(error) bool) error {
	delays := retry.Backoff{Initial: time.Second / 2, Max: 15 * time.Second}
	for tries := 1; ; tries++ {
		err := try()
		if err == nil || tries == maxTries || ctx.Err() != nil || !again(err) {
			return err
		}
		delay := delays.Next()
		b.say("retrying in %s: %s", delay, b.canonical(err.Error()))
		if !retry.Pause(ctx, delay) {
			return err
		}
	}
}

// pushTargets returns the full names of build.push. Templates may have made them invalid.
func pushTargets(job *buildjob.Job) (targets []string, err error) {
	for _, target := range job.Build.Push {
		named, err := reference.ParseNormalizedNamed(target)
		if err != nil {
			return nil, fmt.Errorf("cannot push to %q: %w; a tag has only letters, digits, _ . and -", target, err)
		}
		if _, pinned := named.(reference.Digested); pinned {
			return nil, fmt.Errorf("cannot push to %q: it has a digest", target)
		}
		targets = append(targets, reference.TagNameOnly(named).String())
	}
	return targets, nil
}

// auth returns the login for an image's full name.
func (b *builder) auth(name string) string {
	host, _, _ := strings.Cut(name, "/")
	return authHeader(loginFor(b.job, host))
}

// pushOnce pushes a tag of the engine and returns the digest.
func (b *builder) pushOnce(ctx context.Context, name string) (digest string, err error) {
	body, err := b.engine.api.ImagePush(ctx, name, imagetypes.PushOptions{RegistryAuth: b.auth(name)})
	if err != nil {
		return "", engineError(err)
	}
	err = dockerclient.ReadProgress(body, func(m dockerclient.Message) {
		var result struct{ Digest string }
		if match := pushedDigest.FindStringSubmatch(m.Status); match != nil {
			digest = match[1]
		} else if json.Unmarshal(m.Aux, &result) == nil && result.Digest != "" {
			digest = result.Digest
		}
	})
	if err == nil && digest == "" {
		err = errors.New("the engine reported no digest")
	}
	return digest, engineError(err)
}

// push runs try with retries and reports on it under a name.
func (b *builder) push(ctx context.Context, name string, try func() (string, error)) (digest string, err error) {
	began := time.Now()
	b.say("pushing %s", name)
	err = b.retry(ctx, func() (err error) {
		digest, err = try()
		return err
	}, temporary)
	switch _, _, inCluster := ci.ClusterImage(name); {
	case errors.Is(err, errEngineLost):
		return "", err
	case err != nil && !inCluster && refusalText.MatchString(err.Error()):
		return "", fmt.Errorf("cannot push %s: %w; name a login that may write there under registry_auth", name, err)
	case err != nil:
		return "", fmt.Errorf("cannot push %s: %s", name, b.canonical(err.Error()))
	}
	b.say("pushed in %.1fs", time.Since(began).Seconds())
	return digest, nil
}

// copyTo pushes the image with an ID, which the engine has as source, to a target of build.push.
// ref is the image in the cluster's registry.
func (b *builder) copyTo(ctx context.Context, source, id, ref, target string) error {
	if b.job.Trust == ci.TrustUntrusted {
		b.say("not pushing %s: the run is for a fork", target)
		return nil
	}
	name := b.onEngine(target)
	repository, tag := splitTag(name)
	unique := buildjob.UniqueTag(tag, b.job.Attempt)
	if _, _, inCluster := ci.ClusterImage(target); inCluster && len(unique) <= maxTag {
		name = repository + ":" + unique
	}
	if name != source {
		defer b.engine.untag(ctx, name)
	}
	pushed, err := b.push(ctx, target, func() (string, error) {
		if err := b.engine.tag(ctx, source, name); err != nil {
			return "", err
		}
		digest, err := b.pushOnce(ctx, name)
		// Another registry needs the real tag, which concurrent builds share.
		if now, inspectErr := b.engine.inspect(ctx, name); !errors.Is(inspectErr, errEngineLost) && (inspectErr != nil || now.ID != id) {
			return "", errTagMoved
		}
		return digest, err
	})
	if err != nil {
		return err
	}
	return b.logPush(buildjob.Push{Name: target, Digest: pushed, Ref: ref})
}

// logPush makes a pushed name mean this image to the later steps of the run.
func (b *builder) logPush(push buildjob.Push) error {
	b.pushes = append(b.pushes, push)
	data, _ := json.Marshal(b.pushes) // strings always encode
	err := atomicfile.WriteUnsynced(filepath.Join(filepath.Dir(b.job.Report), buildjob.PushLog), data, 0o644)
	if err != nil {
		return fmt.Errorf("cannot record the push of %s: %w", push.Name, err)
	}
	return nil
}
