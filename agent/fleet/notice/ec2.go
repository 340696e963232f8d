package notice

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
)

// EC2URL is where the metadata service of EC2 answers.
const EC2URL = "http://169.254.169.254"

// tokenLife is how long a token of the service is used; it would be good for longer.
const tokenLife = time.Hour

// metadata calls the service itself: a proxy that the host is told to use would answer
// for its own host, or that there is nothing.
var metadata = &http.Client{Transport: httptransport.New(&http.Transport{Proxy: nil})}

// ec2 is the metadata service, by its second version: with a token.
type ec2 struct {
	base             string
	token            string
	got              time.Time
	ignoresRebalance func() bool // optional
}

func (e *ec2) look(ctx context.Context) (*Notice, error) {
	if time.Since(e.got) > tokenLife {
		token, _, err := e.call(ctx, http.MethodPut, "/latest/api/token")
		if err != nil {
			return nil, err
		}
		e.token, e.got = token, time.Now()
	}
	var spot struct {
		Action string    `json:"action"`
		Time   time.Time `json:"time"`
	}
	if there, err := e.read(ctx, "/latest/meta-data/spot/instance-action", &spot); err != nil {
		return nil, err
	} else if there {
		return &Notice{Why: "EC2 will " + spot.Action + " this spot instance", At: spot.Time}, nil
	}
	state, there, err := e.call(ctx, http.MethodGet, "/latest/meta-data/autoscaling/target-lifecycle-state")
	if err != nil {
		return nil, err
	}
	if there && strings.TrimSpace(state) == "Terminated" {
		return &Notice{Why: "its Auto Scaling group is terminating this instance"}, nil
	}
	if e.ignoresRebalance != nil && e.ignoresRebalance() {
		return nil, nil
	}
	if _, there, err = e.call(ctx, http.MethodGet, "/latest/meta-data/events/recommendations/rebalance"); err != nil || !there {
		return nil, err
	}
	return &Notice{Why: "EC2 recommends rebalancing this spot instance"}, nil
}

func (e *ec2) read(ctx context.Context, path string, into any) (there bool, err error) {
	text, there, err := e.call(ctx, http.MethodGet, path)
	if err != nil || !there {
		return false, err
	}
	if err := json.Unmarshal([]byte(text), into); err != nil {
		return false, fmt.Errorf("cannot read %s of EC2's metadata: %w", path, err)
	}
	return true, nil
}

// call returns what lies at path; there is false when nothing does.
func (e *ec2) call(ctx context.Context, method, path string) (text string, there bool, err error) {
	req, err := http.NewRequestWithContext(ctx, method, e.base+path, nil)
	if err != nil {
		return "", false, fmt.Errorf("cannot query EC2's metadata: %w", err)
	}
	if method == http.MethodPut {
		req.Header.Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "21600")
	} else {
		req.Header.Set("X-Aws-Ec2-Metadata-Token", e.token)
	}
	res, err := metadata.Do(req)
	if err != nil {
		return "", false, fmt.Errorf("cannot query EC2's metadata: %w", err)
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(res.Body, 4<<10))
	switch {
	case err != nil:
		return "", false, fmt.Errorf("cannot query EC2's metadata: %w", err)
	case res.StatusCode == http.StatusNotFound:
		return "", false, nil
	case res.StatusCode == http.StatusUnauthorized:
		e.got = time.Time{} // another token next time
	}
	if res.StatusCode != http.StatusOK {
		return "", false, fmt.Errorf("cannot query EC2's metadata: %s answers %s", path, res.Status)
	}
	return string(raw), true, nil
}
