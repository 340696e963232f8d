// Package containerca gives a container the host's private CA beside the roots of its image.
//
// The certificates are written into the container's own trust store before it starts. A mount there would break
// update-ca-certificates, and variables alone would miss programs such as apt and wget.
package containerca

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

const (
	// bundlePath leads to the container's trust store, and extraPath has what was added to it.
	bundlePath = "/.slipway-ca/bundle.pem"
	extraPath  = "/.slipway-ca/extra.pem"
	// maxStore is how much of an image's file is read, in bytes.
	maxStore = 4 << 20
	timeout  = 2 * time.Minute
)

// anchors keep the CA in a store that the container generates again, as on installing ca-certificates.
var anchors = []string{"/usr/local/share/ca-certificates/slipway.crt", "/etc/pki/ca-trust/source/anchors/slipway.crt"}

// Environ returns a container's variables with the CA variables that it lacks. The container then needs Install.
func Environ(n hostnet.Network, environ []string) []string {
	if n.CAFile == "" {
		return environ
	}
	variables := hostnet.CAVariables(bundlePath, extraPath)
	for name := range hostnet.ParseEnviron(environ) {
		delete(variables, name)
	}
	return hostnet.Overlay(environ, variables)
}

// Install writes the certificates into a container that has the variables of Environ and has never run.
// It ignores other containers, and may be repeated.
func Install(ctx context.Context, api *client.Client, n hostnet.Network, id string) error {
	if n.CAFile == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := api.ContainerInspect(ctx, id)
	if err == nil && awaitsCA(c) {
		err = target{api, c}.install(ctx, n)
	}
	if err != nil {
		return fmt.Errorf("cannot give the container the certificates of network.ca_file: %w", err)
	}
	return nil
}

func awaitsCA(c container.InspectResponse) bool {
	if c.ContainerJSONBase == nil || c.State == nil || c.Config == nil {
		return false
	}
	namesBundle := func(pair string) bool { return strings.HasSuffix(pair, "="+bundlePath) }
	return c.State.Status == container.StateCreated && slices.ContainsFunc(c.Config.Env, namesBundle)
}

// target is a container that gets the CA.
type target struct {
	api *client.Client
	container.InspectResponse
}

// file is a regular file, or a symbolic link.
type file struct {
	path, link string
	data       []byte
}

func (t target) install(ctx context.Context, n hostnet.Network) error {
	ca, err := os.ReadFile(n.CAFile)
	if err != nil {
		return err
	}
	store, err := t.findStore(ctx, n)
	if err != nil {
		return err
	}
	own, err := t.imageCertificates(ctx)
	if err != nil {
		return err
	}
	extra := hostnet.Merge(own, ca)
	store.data = hostnet.Merge(store.data, extra)
	bundle := file{path: bundlePath, link: store.path}
	if t.mounted(store) {
		bundle = file{path: bundlePath, data: store.data}
	}
	files := []file{store, bundle, {path: extraPath, data: extra}}
	for _, anchor := range anchors {
		files = append(files, file{path: anchor, data: extra})
	}
	return t.write(ctx, slices.DeleteFunc(files, t.mounted))
}

// mounted reports whether a file belongs to a volume or to the host, and must therefore stay unchanged.
func (t target) mounted(f file) bool {
	return slices.ContainsFunc(t.Mounts, func(m container.MountPoint) bool {
		return strings.HasPrefix(f.path+"/", path.Clean(m.Destination)+"/")
	})
}

// findStore returns the image's trust store. An image without one gets the host's, because the variables replace
// the roots that some programs have built in.
func (t target) findStore(ctx context.Context, n hostnet.Network) (file, error) {
	for _, name := range hostnet.SystemBundles {
		store, err := t.read(ctx, name)
		if err != nil || len(store.data) > 0 {
			return store, err
		}
	}
	roots, err := n.Bundle()
	return file{path: hostnet.SystemBundles[0], data: roots}, err
}

// imageCertificates returns the certificates that the image names in the variables which Environ replaces.
func (t target) imageCertificates(ctx context.Context) (certificates []byte, err error) {
	image, err := t.api.ImageInspect(ctx, t.Image)
	if err != nil || image.Config == nil {
		return nil, err
	}
	variables := hostnet.ParseEnviron(image.Config.Env)
	var paths []string
	for _, name := range hostnet.CANames {
		if !path.IsAbs(variables[name]) || slices.Contains(paths, variables[name]) {
			continue
		}
		paths = append(paths, variables[name])
		named, err := t.read(ctx, variables[name])
		if err != nil {
			return nil, err
		}
		certificates = hostnet.Merge(certificates, named.data)
	}
	return certificates, nil
}

// read follows links, and returns no data for a missing file.
func (t target) read(ctx context.Context, name string) (file, error) {
	body, stat, err := t.api.CopyFromContainer(ctx, t.ID, name)
	f := file{path: cmp.Or(stat.LinkTarget, name)}
	if err == nil && stat.LinkTarget != "" { // the engine has resolved all links
		_ = body.Close()
		body, _, err = t.api.CopyFromContainer(ctx, t.ID, f.path)
	}
	if errdefs.IsNotFound(err) {
		return f, nil
	}
	if err != nil {
		return f, err
	}
	defer body.Close()
	in := tar.NewReader(body)
	_, err = in.Next()
	if err != nil {
		return f, err
	}
	f.data, err = io.ReadAll(io.LimitReader(in, maxStore))
	return f, err
}

// write leaves the parents out of the archive, so that existing ones keep their owner and mode.
func (t target) write(ctx context.Context, files []file) (err error) {
	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	for _, f := range files {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: f.path[1:], Mode: 0o644, Size: int64(len(f.data))}
		if f.link != "" {
			header.Typeflag = tar.TypeSymlink
			header.Linkname = f.link
		}
		headerErr := out.WriteHeader(header)
		_, dataErr := out.Write(f.data)
		err = errors.Join(err, headerErr, dataErr)
	}
	err = errors.Join(err, out.Close())
	if err != nil {
		return err
	}
	return t.api.CopyToContainer(ctx, t.ID, "/", &archive, container.CopyToContainerOptions{})
}
