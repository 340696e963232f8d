package installer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/clusterid"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/deploy"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/program"
)

const (
	serviceUser     = "slipway"
	localProgram    = "/usr/local/bin/slipway"
	packagedProgram = "/usr/bin/slipway"
	configHeader    = clusterid.InstallerHeader + " `slipway docs reference/configuration` describes every key.\n"
)

// host has the paths of an installation, and creates the files that are missing.
type host struct {
	program, configFile, dataDir string
	// portable is set for --dir.
	portable bool
	// systemd is set if the coordinator runs as a service.
	systemd bool
	// changed is set once this run has written or started something.
	changed bool
}

func findHost(dir string) (*host, error) {
	if dir != "" {
		dir, err := filepath.Abs(dir)
		return &host{
			program: filepath.Join(dir, "slipway"), configFile: filepath.Join(dir, "coordinator.yaml"),
			dataDir: filepath.Join(dir, "data"), portable: true,
		}, err
	}
	if os.Geteuid() != 0 {
		return nil, cli.Usagef("installing a coordinator needs root: run it in a root shell (sudo -i), or install into a directory with --dir")
	}
	h := &host{
		program: localProgram, configFile: "/etc/slipway/coordinator.yaml",
		dataDir: coordinatord.Defaults().DataDir, systemd: exists("/run/systemd/system"),
	}
	// This is the order in which systemd searches.
	if !exists(localProgram) && exists(packagedProgram) {
		h.program = packagedProgram
	}
	return h, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (h *host) envFile() string { return coordinatord.EnvironmentFile(h.configFile) }

// environment returns the variables of the unit's EnvironmentFile.
func (h *host) environment() []string {
	variables, _ := coordinatord.Environment(h.configFile) // it is optional
	return variables
}

// loadSettings returns the installed configuration, or nil.
func (h *host) loadSettings() (*coordinatord.Settings, error) {
	configured, err := localfile.Exists(h.configFile)
	if !configured {
		return nil, err
	}
	s := coordinatord.Defaults()
	return s, settings.Load(settings.Source{File: h.configFile, Env: h.environment()}, s)
}

// checkProgram refuses to set up a coordinator that would run another binary than this one.
func (h *host) checkProgram() error {
	if !exists(h.program) {
		return nil
	}
	installed, err := program.SumOf(h.program)
	if err != nil {
		return err
	}
	own, err := program.Sum()
	if err == nil && own != installed {
		return ci.Errorf(ci.Conflict, "the coordinator would run %s, which differs from this binary: run `%[1]s coordinator install`, or upgrade or remove that binary first", h.program)
	}
	return err
}

// prepare creates the directories and the service's user.
func (h *host) prepare(ctx context.Context, dataDir string) error {
	h.changed = true
	err := makeDir(filepath.Dir(h.configFile), 0o755)
	if err != nil {
		return err
	}
	err = makeDir(dataDir, 0o700)
	if err != nil || !h.systemd {
		return err
	}
	_, err = run(ctx, "sh", "-c", "PATH=$PATH:/usr/sbin:/sbin\n"+deploy.CreateUserScript)
	return err
}

// makeDir creates a directory and its parents with fixed modes, because a strict umask would lock out the service.
func makeDir(path string, mode os.FileMode) error {
	if exists(path) {
		return nil
	}
	err := makeDir(filepath.Dir(path), 0o755)
	if err != nil {
		return err
	}
	err = os.Mkdir(path, mode)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create a directory: %w", err)
	}
	return os.Chmod(path, mode)
}

// create writes a file unless it exists.
func (h *host) create(path, text string, mode os.FileMode) error {
	if exists(path) {
		return nil
	}
	h.changed = true
	return localfile.Write(path, []byte(text), mode)
}

// writeSettings writes the configuration unless it exists.
func (h *host) writeSettings(s *coordinatord.Settings) error {
	text, err := s.YAML()
	if err != nil {
		return fmt.Errorf("cannot encode the configuration: %w", err)
	}
	return h.create(h.configFile, configHeader+string(text), 0o600)
}

// installProgram copies the running binary into place, unless there is one.
func (h *host) installProgram() error {
	if exists(h.program) {
		return nil
	}
	h.changed = true
	err := makeDir(filepath.Dir(h.program), 0o755)
	if err != nil {
		return err
	}
	self, err := program.Open()
	if err != nil {
		return err
	}
	defer self.Close()
	return localfile.Replace(h.program, 0o755, func(w io.Writer) error {
		_, err := io.Copy(w, self)
		return err
	})
}

// handOver gives the service's user the configuration and the data that root has written.
func (h *host) handOver(dataDir string) error {
	owner, err := user.Lookup(serviceUser)
	if err != nil {
		return fmt.Errorf("cannot find the user of the service: %w", err)
	}
	uid, _ := strconv.Atoi(owner.Uid) // both are numbers on Linux
	gid, _ := strconv.Atoi(owner.Gid)
	config, err := os.Stat(h.configFile)
	if err == nil && ownedByRoot(config) && config.Mode().Perm() == 0o600 {
		err = os.Chown(h.configFile, uid, gid)
	}
	if err != nil {
		return err
	}
	// That user controls the directory, so no link may lead out of it.
	root, err := os.OpenRoot(dataDir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := root.Lstat(path)
		if err != nil || !ownedByRoot(info) {
			return err
		}
		return root.Lchown(path, uid, gid)
	})
}

func ownedByRoot(info fs.FileInfo) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Uid == 0
}

// startCommand returns the shell command that runs the coordinator in the foreground.
func (h *host) startCommand() string {
	command := quote(h.program) + " coordinator --config " + quote(h.configFile)
	if exists(h.envFile()) {
		return "sh -ac " + quote(". "+quote(h.envFile())+"; exec "+command)
	}
	return command
}

// quote makes text one word for a shell.
func quote(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.,/:=@"
	if strings.Trim(text, plain) == "" {
		return text
	}
	return shellword.Quote(text)
}
