package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
)

// PeerPath is where the node port serves PeerHandler.
const PeerPath = "/mirror-download"

// fill returns once a part is in the bucket. The leader downloads for all coordinators. If it is unavailable, or has
// a version without the mirror, this coordinator does.
func (m *Mirror) fill(ctx context.Context, w want) error {
	leader := m.cfg.Leader()
	if leader == "" {
		return m.await(ctx, w)
	}
	body, _ := json.Marshal(w) // strings and numbers always encode
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, leader+PeerPath, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := m.cfg.Peers.RoundTrip(req)
	if err != nil {
		return m.await(ctx, w)
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusNoContent:
		return nil
	case http.StatusBadGateway:
		cause, _ := io.ReadAll(io.LimitReader(res.Body, maxRecord)) // it only explains
		return fmt.Errorf("the leader cannot download it: %s", bytes.TrimSpace(cause))
	}
	return m.await(ctx, w)
}

// PeerHandler serves fill. Only coordinators may reach it, because they have authorized the request.
func (m *Mirror) PeerHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var wanted want
		err := json.NewDecoder(io.LimitReader(r.Body, maxRecord)).Decode(&wanted)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		err = m.await(r.Context(), wanted)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	})
}
