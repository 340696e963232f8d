package jobdocker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/docker/cli/cli/config"
	"github.com/moby/go-archive"
	"github.com/moby/patternmatcher/ignorefile"
)

// Login says how to sign in to a registry.
type Login struct {
	Username, Password string
	// ConfigDir has the config.json of `docker login`, which applies without a Username.
	ConfigDir string
}

func encodeHeader(value any) []string {
	data, _ := json.Marshal(value) // strings always encode
	return []string{base64.URLEncoding.EncodeToString(data)}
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
	var found struct{ Architecture string }
	err := c.Call(ctx, http.MethodGet, "/images/"+image+"/json", nil, &found)
	return err == nil && (platform == "" || slices.Contains(strings.Split(platform, "/"), found.Architecture))
}

// Pull pulls an image.
func (c *Client) Pull(ctx context.Context, image, platform string, login Login) error {
	name, err := reference.ParseDockerRef(image)
	if err != nil {
		return err
	}
	auth, err := login.forRegistry(reference.Domain(name))
	if err != nil {
		return err
	}
	query := url.Values{"fromImage": {name.Name()}, "tag": {name.String()[len(name.Name())+1:]}, "platform": {platform}}
	return c.progress(ctx, "/images/create?"+query.Encode(), nil, http.Header{"X-Registry-Auth": encodeHeader(auth)}, io.Discard)
}

// Build builds a Dockerfile with the classic builder. Its directory is the context.
func (c *Client) Build(ctx context.Context, dockerfile, tag, configDir string, out io.Writer) error {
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
	query := url.Values{"t": {tag}, "dockerfile": {name}, "forcerm": {"1"}}
	header := http.Header{"X-Registry-Config": encodeHeader(logins), "Content-Type": {"application/x-tar"}}
	return c.progress(ctx, "/build?"+query.Encode(), files, header, out)
}

// progress makes a request whose response is a stream of messages, any of which can be an error.
func (c *Client) progress(ctx context.Context, target string, in any, header http.Header, out io.Writer) error {
	body, err := c.open(ctx, http.MethodPost, target, in, header)
	if err != nil {
		return err
	}
	defer body.Close()
	decoder := json.NewDecoder(body)
	for {
		var message struct {
			Stream, Error string
			ErrorDetail   struct{ Message string }
		}
		err := decoder.Decode(&message)
		failure := cmp.Or(message.ErrorDetail.Message, message.Error)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case failure != "":
			return errors.New(failure)
		}
		fmt.Fprint(out, message.Stream)
	}
}
