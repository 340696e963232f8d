package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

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
	// SignInURL signs a browser in once. It is printed, but never written to dev.json.
	SignInURL string `json:"sign_in_url,omitempty"`
}

// AnnouncementPath returns the file through which clients find a running `slipway dev`.
func AnnouncementPath() string {
	return filepath.Join(localfile.XDG("XDG_STATE_HOME", ".local/state"), "slipway", "dev.json")
}

// loadAnnouncement returns the running dev's announcement, nil without one.
func loadAnnouncement() (*Announcement, error) {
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
