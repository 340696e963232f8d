package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
)

// Announcement is what a dev fleet tells about itself, in dev.json and with -o json.
type Announcement struct {
	URL        string `json:"url"`
	TokenFile  string `json:"token_file"`
	S3Endpoint string `json:"s3_endpoint"`
	Bucket     string `json:"bucket"`
	Registry   string `json:"registry"`
	DataDir    string `json:"data_dir"`
	Node       string `json:"node"`   // address of the node port, where agents join
	Gossip     string `json:"gossip"` // address of gossip
	PID        int    `json:"pid"`
	// IdleSeconds is set for the fleet that `slipway try` has left running. It exits once it has been idle for that long.
	IdleSeconds int `json:"idle_seconds,omitempty"`
	// Version, Modified and Settings identify that fleet's binary, and what it has read from its environment.
	Version  string    `json:"version,omitempty"`
	Modified time.Time `json:"modified,omitzero"`
	Settings string    `json:"settings,omitempty"`
	// SignInURL signs a browser in once. It is printed, but never written to dev.json.
	SignInURL string `json:"sign_in_url,omitempty"`
}

// AnnouncementPath returns the file through which clients find a running `slipway dev`.
func AnnouncementPath() string {
	return filepath.Join(localfile.XDG("XDG_STATE_HOME", ".local/state"), "slipway", "dev.json")
}

// TryFleet returns the announcement of the fleet that `slipway try` has left running, if env uses that fleet.
func (env *Env) TryFleet() *Announcement {
	e, err := env.Endpoint()
	if err != nil || e.Origin != devOrigin {
		return nil
	}
	a, _ := LoadAnnouncement() // nil on an error
	if a == nil || a.IdleSeconds == 0 {
		return nil
	}
	return a
}

// noteUse keeps such a fleet running. The time of its announcement is that of the last command.
func (a *Announcement) noteUse() {
	if a.IdleSeconds > 0 {
		_ = os.Chtimes(AnnouncementPath(), time.Time{}, time.Now()) // the fleet may be stopping
	}
}

// LoadAnnouncement returns the running dev's announcement, nil without one.
func LoadAnnouncement() (*Announcement, error) {
	raw, err := os.ReadFile(AnnouncementPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the connection details of `slipway dev`: %w", err)
	}
	var a Announcement
	if err := json.Unmarshal(raw, &a); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w; delete it and start `slipway dev` again", AnnouncementPath(), err)
	}
	if !alive(a.PID) { // left by a fleet that was killed
		return nil, nil
	}
	return &a, nil
}
