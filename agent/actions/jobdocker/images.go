package jobdocker

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/config"
	"github.com/docker/docker/api/types/build"
	imagetypes "github.com/docker/docker/api/types/image"
	"github.com/moby/go-archive"
	"github.com/moby/patternmatcher/ignorefile"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
)

// Login says how to sign in to a registry.
type Login struct {
	Username, Password string
	// ConfigDir has the config.json of `docker login`, which applies without a Username.
	ConfigDir string
}

func encodeHeader(value any) string {
	data, _ := json.Marshal(value) // strings always encode
	return base64.URLEncoding.EncodeToString(data)
}

func (l Login) forRegistry(host string) (any, error) {
	if host == "docker.io" {
		host = "https://index.docker.io/v1/"
	}
	if l.Username != "" {
		return map[string]string{"username": l.Username, "password": l.Password, "serveraddress": host}, nil
	}
	file, err := config.Load(l.ConfigDir)
	if err != nil {
		return nil, err
	}
	return file.GetAuthConfig(host)
}

// HasImage reports whether the engine has an image for a platform, which may be empty.
func (c *Client) HasImage(ctx context.Context, image, platform string) bool {
	found, err := c.api.ImageInspect(ctx, image)
	return err == nil && (platform == "" || slices.Contains(strings.Split(platform, "/"), found.Architecture))
}

// WasPulledBefore reports whether the engine has a tag from a pull that preceded a time, so that it may have moved since.
// The containerd store gives every tag a digest, which shows a pull only if the engine keeps no other names.
func (c *Client) WasPulledBefore(ctx context.Context, image string, t time.Time, keepsOnlyPulls bool) bool {
	name, err := reference.ParseDockerRef(image)
	_, isTag := name.(reference.Tagged)
	if err != nil || !isTag {
		return false
	}
	found, err := c.api.ImageInspect(ctx, image)
	if err != nil || !found.Metadata.LastTagTime.Before(t) {
		return false
	}
	return slices.ContainsFunc(found.RepoDigests, func(entry string) bool {
		origin := mirrorref.Origin(entry)
		repository, digest, _ := strings.Cut(origin, "@")
		showsPull := keepsOnlyPulls || digest != found.ID || origin != entry
		return showsPull && (repository == name.Name() || repository == reference.FamiliarName(name))
	})
}

// Pull pulls an image. It calls warn if the tag may be out of date.
func (c *Client) Pull(ctx context.Context, image, platform string, login Login, warn func(line string)) error {
	name, err := reference.ParseDockerRef(image)
	if err != nil {
		return err
	}
	auth, err := login.forRegistry(reference.Domain(name))
	if err != nil {
		return err
	}
	body, err := c.api.ImagePull(ctx, name.String(), imagetypes.PullOptions{Platform: platform, RegistryAuth: encodeHeader(auth)})
	if err != nil {
		return dockerclient.Cause(err)
	}
	return dockerclient.ReadProgress(body, func(m dockerclient.Message) {
		if strings.HasPrefix(m.Status, mirrorref.OutdatedPrefix) {
			warn(m.Status)
		}
	})
}

// Tag gives an image another name.
func (c *Client) Tag(ctx context.Context, image, name string) error {
	return dockerclient.Cause(c.api.ImageTag(ctx, image, name))
}

// RemoveImage removes a name, and the layers that no other name refers to.
func (c *Client) RemoveImage(ctx context.Context, image string) error {
	_, err := c.api.ImageRemove(ctx, image, imagetypes.RemoveOptions{PruneChildren: true})
	return dockerclient.Cause(err)
}

// Build builds a Dockerfile with the classic builder. Its directory is the context.
func (c *Client) Build(ctx context.Context, dockerfile, tag, configDir string, args map[string]string, out io.Writer) error {
	dir, err := filepath.EvalSymlinks(filepath.Dir(dockerfile))
	if err != nil {
		return err
	}
	name := filepath.Base(dockerfile)
	ignore, _ := os.ReadFile(filepath.Join(dir, ".dockerignore")) // it is optional
	excluded, err := ignorefile.ReadAll(bytes.NewReader(ignore))
	if err != nil {
		return err
	}
	files, err := archive.TarWithOptions(dir, &archive.TarOptions{
		ExcludePatterns: append(excluded, "!"+name, "!.dockerignore"), ChownOpts: &archive.ChownOpts{},
	})
	if err != nil {
		return err
	}
	defer files.Close()
	file, err := config.Load(configDir)
	if err != nil {
		return err
	}
	logins, _ := file.GetAllCredentials() // as in the Docker CLI, a broken helper does not stop a build from public images
	request := build.ImageBuildOptions{Tags: []string{tag}, Dockerfile: name, Remove: true, ForceRemove: true}
	request.BuildArgs = map[string]*string{}
	for arg, value := range args {
		request.BuildArgs[arg] = &value
	}
	err = convert(logins, &request.AuthConfigs)
	if err != nil {
		return err
	}
	res, err := c.api.ImageBuild(ctx, files, request)
	if err != nil {
		return dockerclient.Cause(err)
	}
	return dockerclient.ReadProgress(res.Body, func(m dockerclient.Message) { fmt.Fprint(out, m.Stream) })
}
