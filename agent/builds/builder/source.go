package builder

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tonistiigi/fsutil"
	"github.com/tonistiigi/fsutil/types"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxDockerfile = 1 << 20
	// definitionName is the Dockerfile's name in the directory that the engine reads it from.
	definitionName = "Dockerfile"
	// keepGitArg is the argument with which Docker keeps .git in a context that is a repository.
	keepGitArg = "BUILDKIT_CONTEXT_KEEP_GIT_DIR"
)

// source is the input of a build.
type source struct {
	context    fsutil.FS
	pointers   *pointerCheck
	dockerfile *outline
	lines      []string // of the Dockerfile, as the engine receives them
	ignore     []byte   // the Dockerfile's own ignore file, or nil
	caches     []stageCache
	path       string            // of the Dockerfile in the workspace
	args       map[string]string // as the engine receives them
}

func openSource(job *buildjob.Job) (*source, error) {
	workspace, err := filepath.EvalSymlinks(job.Workspace)
	if err != nil {
		return nil, fmt.Errorf("cannot open the workspace: %w", err)
	}
	dir := job.Build.Context
	contextDir, info, err := resolve(workspace, dir)
	if err == nil && !info.IsDir() {
		err = errors.New("it is not a directory; name a Dockerfile with build.dockerfile")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use the build context %s: %w", dir, err)
	}
	s := &source{path: path.Join(dir, cmp.Or(job.Build.Dockerfile, "Dockerfile"))}
	text, err := readFile(workspace, s.path)
	if errors.Is(err, errAbsent) && job.Build.Dockerfile == "" {
		if lower, lowerErr := readFile(workspace, path.Join(dir, "dockerfile")); lowerErr == nil {
			s.path, text, err = path.Join(dir, "dockerfile"), lower, nil
		}
	}
	if errors.Is(err, errAbsent) && job.Build.GeneratedDockerfile != "" {
		text, err = []byte(job.Build.GeneratedDockerfile), nil
	}
	if errors.Is(err, errAbsent) {
		return nil, fmt.Errorf("cannot read %s: %w; add it (`slipway init` can write one), or set build.dockerfile relative to the context",
			s.path, err)
	} else if err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", s.path, err)
	}
	s.dockerfile = parseDockerfile(string(text))
	if !job.HasSecretFiles { // a stage may copy one, and every member can pull its cache
		s.caches = s.dockerfile.stageCaches(job.Build.Target, func(name string) bool {
			_, info, err := resolve(contextDir, path.Join(".", name))
			return err == nil && info.IsDir()
		})
	}
	s.lines = s.dockerfile.withRegistry(job.Registry)
	s.ignore, err = readFile(workspace, s.path+".dockerignore")
	if err != nil && !errors.Is(err, errAbsent) {
		return nil, fmt.Errorf("cannot read %s.dockerignore: %w", s.path, err)
	}
	if err != nil && job.Build.GeneratedIgnore != "" {
		s.ignore = []byte(job.Build.GeneratedIgnore)
	}
	s.args = buildArgs(job, s.dockerfile)
	allowed, _ := strconv.ParseBool(s.args[allowPointersArg])
	s.pointers = &pointerCheck{context: os.DirFS(contextDir), allowed: allowed, uploaded: job.Uploaded}
	visible, err := visibleFiles(workspace, contextDir, s.path, job.Build.Sources, job.Inputs)
	if err != nil {
		return nil, err
	}
	s.context, err = contextFS(contextDir, s.args, visible)
	return s, err
}

// definition returns the Dockerfile, its parts for the stage caches, and their ignore files.
func (s *source) definition() memoryFS {
	files := memoryFS{definitionName: []byte(strings.Join(s.lines, "\n"))}
	for _, c := range s.caches {
		files[c.file()] = []byte(strings.Join(s.lines[:c.last.Last], "\n") + "\n")
	}
	if s.ignore != nil {
		for _, name := range slices.Collect(maps.Keys(files)) {
			files[name+".dockerignore"] = s.ignore
		}
	}
	return files
}

var errAbsent = errors.New("it does not exist in the workspace")

// resolve follows the symbolic links in a workspace's path. The builder's own files, which hold
// credentials, are outside the workspace.
func resolve(workspace, name string) (string, fs.FileInfo, error) {
	outside := errors.New("it is outside the workspace")
	if !filepath.IsLocal(name) {
		return "", nil, outside
	}
	target, err := filepath.EvalSymlinks(filepath.Join(workspace, name))
	switch {
	case errors.Is(err, fs.ErrNotExist) && path.Clean(name) != ".":
		return "", nil, absence(workspace, path.Clean(name))
	case err != nil:
		return "", nil, err
	case !strings.HasPrefix(target+"/", workspace+"/"):
		return "", nil, outside
	}
	info, err := os.Stat(target)
	return target, info, err
}

// absence returns why a workspace's path does not exist: a dangling symbolic link, or errAbsent.
func absence(workspace, name string) error {
	dir, _, err := resolve(workspace, path.Dir(name))
	if err != nil {
		return err
	}
	if to, err := os.Readlink(filepath.Join(dir, path.Base(name))); err == nil {
		return fmt.Errorf("%s is a symbolic link to %s, which is not in the workspace; replace the link with a copy", name, to)
	}
	return errAbsent
}

func readFile(workspace, name string) ([]byte, error) {
	target, info, err := resolve(workspace, name)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a regular file")
	case info.Size() > maxDockerfile:
		return nil, fmt.Errorf("it is larger than %d MiB", maxDockerfile>>20)
	}
	return os.ReadFile(target)
}

// buildArgs returns the job's arguments, over the proxy variables and below those of the builder itself.
func buildArgs(job *buildjob.Job, d *outline) map[string]string {
	args := map[string]string{}
	maps.Copy(args, job.Proxies)
	for name, value := range job.Build.Args {
		if rest, ok := strings.CutPrefix(value, ci.RegistryHost); ok && d.selectsImage(name) {
			value = job.Registry + rest
		}
		args[name] = value
	}
	// The host's engine is shared, and a cache mount's ID is chosen by the Dockerfile.
	args["BUILDKIT_CACHE_MOUNT_NS"] = "slipway/" + string(job.Tenant) + "/" + job.Trust.String() + job.Partition
	if job.Trust != ci.TrustUntrusted {
		args["BUILDKIT_INLINE_CACHE"] = "1"
	}
	return args
}

// contextFS returns a directory as the Docker client sends it, but without .git. That differs
// in every checkout, so it would defeat the layer cache, and its objects are in the host's mirror.
// If visible is not nil, it lists the only paths to send.
func contextFS(dir string, args map[string]string, visible map[string]bool) (fsutil.FS, error) {
	all, err := fsutil.NewFS(dir)
	if err != nil {
		return nil, err
	}
	keepGit, _ := strconv.ParseBool(args[keepGitArg])
	times := newFileTimes()
	return fsutil.NewFilterFS(all, &fsutil.FilterOpt{Map: func(name string, stat *types.Stat) fsutil.MapResult {
		isSource := visible == nil || visible[name]
		switch {
		case isSource && (keepGit || path.Base(name) != ".git"):
			stat.Uid, stat.Gid = 0, 0
			stat.ModTime = times.distinct(name, stat.ModTime)
			return fsutil.MapResultKeep
		case stat.IsDir():
			return fsutil.MapResultSkipDir
		default:
			return fsutil.MapResultExclude
		}
	}})
}

// fileTimes gives the files of a context distinct times, because BuildKit takes files of one size and time for equal.
// It would keep the last build's copy of a file, and with the containerd store it would lose a COPY over another file.
// Layers record only whole seconds.
type fileTimes struct {
	// fraction separates checkouts on a file system that stores whole seconds.
	fraction int64

	mu sync.Mutex
	// offsets separate the files that were written within one tick of the kernel's clock.
	offsets map[string]int64
}

func newFileTimes() *fileTimes {
	return &fileTimes{fraction: 1 + rand.Int64N(int64(time.Second/4)), offsets: map[string]int64{}}
}

// distinct takes and returns nanoseconds. A file gets the same time in each walk.
func (f *fileTimes) distinct(name string, modTime int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	offset, seen := f.offsets[name]
	if !seen {
		offset = int64(len(f.offsets))
		f.offsets[name] = offset
	}
	if modTime%int64(time.Second) == 0 {
		offset += f.fraction
	}
	return modTime + offset
}

// memoryFS is an fsutil.FS of regular files in one directory.
type memoryFS map[string][]byte

// Walk implements fsutil.FS. The files always look new, so the engine never keeps an earlier version.
func (m memoryFS) Walk(_ context.Context, target string, visit fs.WalkDirFunc) error {
	target = path.Clean("/" + target)
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if target != "/" && target != "/"+name {
			continue
		}
		stat := &types.Stat{Path: name, Mode: 0o644, Size: int64(len(m[name])), ModTime: time.Now().UnixNano()}
		if err := visit(name, &fsutil.DirEntryInfo{Stat: stat}, nil); errors.Is(err, fs.SkipDir) {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Open implements fsutil.FS.
func (m memoryFS) Open(name string) (io.ReadCloser, error) {
	data, ok := m[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}
