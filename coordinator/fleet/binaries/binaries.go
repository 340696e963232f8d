// Package binaries stores the cluster's program for other platforms than the leader's. The files are in the bucket,
// which hosts can write too, so only the checksums in the state are trusted.
package binaries

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/buildinfo"
	"encoding/hex"
	"io"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/fleet/program"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	maxSize     = 256 << 20
	mainPackage = "github.com/slipway-ci/slipway/cmd/slipway"
)

// Store is the binaries of one cluster.
type Store struct {
	Bucket objectstore.Bucket
	Root   string
	View   func() *state.View
}

// Current returns the binaries that the latest upgrade has supplied, unless that was to another program than this one.
func (s Store) Current() []ci.Binary {
	u := s.View().Upgrade()
	own, err := program.Sum()
	if err != nil || u == nil || u.Program != own {
		return nil
	}
	return slices.Clone(u.Binaries)
}

// Open returns a binary of the latest upgrade. The caller of the download verifies its checksum.
func (s Store) Open(ctx context.Context, sum string) (io.ReadCloser, error) {
	u := s.View().Upgrade()
	if u == nil || !slices.ContainsFunc(u.Binaries, func(b ci.Binary) bool { return b.Program == sum }) {
		return nil, ci.Errorf(ci.NotFound, "the cluster has no binary %s", sum)
	}
	return s.Bucket.Get(ctx, logpath.Binary(s.Root, sum), 0, -1)
}

// Import checks an uploaded object that should have a checksum, and stores it as a binary.
func (s Store) Import(ctx context.Context, upload, sum string) (ci.Binary, error) {
	body, err := s.Bucket.Get(ctx, upload, 0, -1)
	if ci.KindOf(err) == ci.NotFound {
		return ci.Binary{}, invalid("no file with the sha256 %s has been uploaded", sum)
	}
	if err != nil {
		return ci.Binary{}, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxSize+1))
	if err != nil {
		return ci.Binary{}, err
	}
	actual := sha256.Sum256(data)
	switch {
	case len(data) > maxSize:
		return ci.Binary{}, invalid("the binary %.12s is larger than %s", sum, ci.Size(maxSize))
	case hex.EncodeToString(actual[:]) != sum:
		return ci.Binary{}, invalid("the upload %.12s has another checksum; upload it again", sum)
	}
	info, err := buildinfo.Read(bytes.NewReader(data))
	if err != nil {
		info = &debug.BuildInfo{}
	}
	platform, err := check(info, data, version.Commit)
	if err != nil {
		return ci.Binary{}, invalid("cannot use the binary %.12s: %w", sum, err)
	}
	_, err = s.Bucket.Put(ctx, logpath.Binary(s.Root, sum), bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	return ci.Binary{Platform: platform, Program: sum}, err
}

func invalid(format string, args ...any) error {
	return ci.FieldErrorf(ci.Invalid, "binaries", format, args...)
}

// check returns the platform of a binary that is this program, built from a commit. The coordinator cannot run it, and
// the build information of a release omits the version, so check searches the file for the commit.
func check(info *debug.BuildInfo, data []byte, commit string) (platform string, _ error) {
	settings := map[string]string{}
	for _, setting := range info.Settings {
		settings[setting.Key] = setting.Value
	}
	platform = settings["GOOS"] + "/" + settings["GOARCH"]
	commit = strings.TrimSuffix(commit, "-dirty")
	switch {
	case info.Path != mainPackage:
		return "", ci.Errorf(ci.Invalid, "it is not the slipway executable; unpack an archive or a package first")
	case settings["GOOS"] != "linux":
		return "", ci.Errorf(ci.Invalid, "it is for %s, and agents run only on Linux", platform)
	case platform == program.Platform:
		return "", ci.Errorf(ci.Invalid, "it is for %s, and those agents get the leader's own binary", platform)
	case commit != "unknown" && !bytes.Contains(data, []byte(commit)):
		return "", ci.Errorf(ci.Invalid, "it is another version than the leader's, which is %s of commit %.12s", version.Version, commit)
	}
	return platform, nil
}
