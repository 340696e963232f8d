// Package install hands out this coordinator's own program, and the script that
// makes a bare host an agent or a coordinator with it.
//
//	terminal of an admin ──sha256 in the line──> script ──sha256 in it──> program ──hash of the
//	authority in the join token──> cluster
//
// Each link vouches for the next, so neither the network nor the API's certificate is
// trusted: a host without the program has no way to check that anyway.
package install

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/deploy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/program"
	"github.com/slipway-ci/slipway/shared/version"
)

const (
	scriptPath = "/install.sh"
	// ProgramPath is below what the program lies, by its hex sha256.
	ProgramPath = "/program/"
	// slowest is how long a download may take, over whatever line.
	slowest = 30 * time.Minute
)

// Paths are the patterns that Handler serves.
var Paths = []string{scriptPath, ProgramPath}

// Binaries has the program for other platforms than this coordinator's.
type Binaries interface {
	// Current returns those of this coordinator's version.
	Current() []ci.Binary
	// Open returns an error of kind ci.NotFound for an unknown checksum.
	Open(ctx context.Context, sum string) (io.ReadCloser, error)
}

// Installer also installs the binaries of Others, which may be nil.
type Installer struct{ Others Binaries }

// Script returns the install script, without a newline at its end, and the hex
// sha256 of that: a shell's $(...) gives exactly this.
func (in Installer) Script() (text, sum string, err error) {
	of, err := program.Sum()
	if err != nil {
		return "", "", err
	}
	var others []string
	if in.Others != nil {
		for _, b := range in.Others.Current() {
			others = append(others, b.Platform+"="+b.Program)
		}
	}
	text = strings.TrimRight(strings.NewReplacer(
		"@OTHERS@", strings.Join(others, " "),
		"@PLATFORM@", program.Platform, "@VERSION@", version.Version, "@SHA256@", of, "@UNIT@", strings.TrimRight(deploy.AgentUnit, "\n"),
	).Replace(deploy.InstallScript), "\n")
	hash := sha256.Sum256([]byte(text))
	return text, hex.EncodeToString(hash[:]), nil
}

// URL is where a coordinator with that address of its API serves the script.
func URL(api string) string { return strings.TrimRight(api, "/") + scriptPath }

// Handler serves the script, and below /program/ the program under its sha256. It
// asks for no token: there is no secret in either.
func (in Installer) Handler(log *slog.Logger) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc(Paths[0], func(w http.ResponseWriter, _ *http.Request) {
		text, _, err := in.Script()
		if err != nil {
			fail(w, log, err)
			return
		}
		w.Header().Set("Content-Type", "text/x-shellscript; charset=utf-8")
		_, _ = w.Write([]byte(text)) // the client may be gone
	})
	mux.HandleFunc(Paths[1], func(w http.ResponseWriter, r *http.Request) { in.serveProgram(w, r, log) })
	return mux
}

func (in Installer) serveProgram(w http.ResponseWriter, r *http.Request, log *slog.Logger) {
	f, err := in.open(r.Context(), strings.TrimPrefix(r.URL.Path, ProgramPath))
	if ci.KindOf(err) == ci.NotFound {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	if err != nil {
		fail(w, log, err)
		return
	}
	defer f.Close()
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(slowest)); err != nil {
		log.Warn("cannot extend the write deadline, so a slow download may be interrupted", "error", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	own, isFile := f.(*os.File)
	if isFile {
		http.ServeContent(w, r, "", time.Time{}, own)
		return
	}
	_, _ = io.Copy(w, f) // the client verifies the checksum
}

func (in Installer) open(ctx context.Context, asked string) (io.ReadCloser, error) {
	sum, err := program.Sum()
	if err != nil {
		return nil, err
	}
	if asked == sum {
		return program.Open()
	}
	if in.Others != nil {
		f, err := in.Others.Open(ctx, asked)
		if ci.KindOf(err) != ci.NotFound {
			return f, err
		}
	}
	return nil, ci.Errorf(ci.NotFound, "this coordinator has no binary %s: only its own, %s for %s, which is %s", asked, version.Version, program.Platform, sum)
}

func fail(w http.ResponseWriter, log *slog.Logger, err error) {
	log.Error("cannot serve the binary", "error", err)
	http.Error(w, ci.Errorf(ci.Unavailable, "cannot serve the binary: %w", err).Error(), http.StatusServiceUnavailable)
}
