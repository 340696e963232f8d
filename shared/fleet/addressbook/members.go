package addressbook

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
)

const (
	// MembersPath is where the node port lists the IDs of the cluster's members. A book alone
	// cannot distinguish a removed coordinator from an unreachable one.
	MembersPath = "/members"

	fetchTimeout    = 10 * time.Second
	maxMembersBytes = 64 << 10
)

// MembersHandler serves MembersPath. ids returns nothing while the members are unknown.
func MembersHandler(ids func() []string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		members := ids()
		if len(members) == 0 {
			http.Error(w, "the members are unknown", http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(members) // fails only if the client has disconnected
	}
}

// FetchMembers returns the members' IDs from the coordinator at a node address. It fails for 0.4.0 and older.
func FetchMembers(ctx context.Context, address string, cfg *tls.Config) ([]string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+MembersPath, nil)
	if err != nil {
		return nil, err
	}
	transport := httptransport.New(&http.Transport{TLSClientConfig: cfg, ForceAttemptHTTP2: true, DisableKeepAlives: true})
	client := &http.Client{Transport: transport, Timeout: fetchTimeout}
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("cannot list the members at %s: %s", address, res.Status)
	}
	var ids []string
	err = json.NewDecoder(io.LimitReader(res.Body, maxMembersBytes)).Decode(&ids)
	if err != nil {
		return nil, fmt.Errorf("cannot list the members at %s: %w", address, err)
	}
	return ids, nil
}
