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
	"crypto/sha256"
	"encoding/hex"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/deploy"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/program"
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

// Script returns the install script, without a newline at its end, and the hex
// sha256 of that: a shell's $(...) gives exactly this.
func Script() (text, sum string, err error) {
	of, err := program.Sum()
	if err != nil {
		return "", "", err
	}
	text = strings.TrimRight(strings.NewReplacer(
		"@PLATFORM@", program.Platform, "@VERSION@", version.Version, "@SHA256@", of, "@UNIT@", strings.TrimRight(deploy.AgentUnit, "\n"),
	).Replace(deploy.InstallScript), "\n")
	hash := sha256.Sum256([]byte(text))
	return text, hex.EncodeToString(hash[:]), nil
}

// URL is where a coordinator with that address of its API serves the script.
func URL(api string) string { return strings.TrimRight(api, "/") + scriptPath }

// Handler serves the script, and below /program/ the program under its sha256. It
// asks for no token: there is no secret in either.
func Handler(log *slog.Logger) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc(Paths[0], func(w http.ResponseWriter, _ *http.Request) {
		text, _, err := Script()
		if err != nil {
			fail(w, log, err)
			return
		}
		w.Header().Set("Content-Type", "text/x-shellscript; charset=utf-8")
		_, _ = w.Write([]byte(text)) // the client may be gone
	})
	mux.HandleFunc(Paths[1], func(w http.ResponseWriter, r *http.Request) { serveProgram(w, r, log) })
	return mux
}

func serveProgram(w http.ResponseWriter, r *http.Request, log *slog.Logger) {
	sum, err := program.Sum()
	if err != nil {
		fail(w, log, err)
		return
	}
	if asked := strings.TrimPrefix(r.URL.Path, ProgramPath); asked != sum {
		http.Error(w, "this coordinator has no binary "+asked+": only its own, "+version.Version+" for "+program.Platform+", which is "+sum, http.StatusNotFound)
		return
	}
	f, err := program.Open()
	if err != nil {
		fail(w, log, err)
		return
	}
	defer f.Close()
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(slowest)); err != nil {
		log.Warn("cannot extend the write deadline, so a slow download may be interrupted", "error", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, f)
}

func fail(w http.ResponseWriter, log *slog.Logger, err error) {
	log.Error("cannot serve the binary", "error", err)
	http.Error(w, ci.Errorf(ci.Unavailable, "cannot serve the binary: %w", err).Error(), http.StatusServiceUnavailable)
}
