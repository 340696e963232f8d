package demo

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// request shows what the service answers at its URL in an environment.
func (d *demo) request(ctx context.Context, environment string) (url, answer string, _ error) {
	out, err := d.ask(ctx, "service", "show", environment, "-o", "json")
	if err != nil {
		return "", "", err
	}
	var s pb.Service
	if err := protojson.Unmarshal(out, &s); err != nil {
		return "", "", fmt.Errorf("cannot read the service: %w", err)
	}
	fmt.Fprintln(d.cli.Out, d.cli.Style(d.cli.Out).Dim("GET "+s.GetUrl()))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.GetUrl(), nil)
	if err != nil {
		return "", "", err
	}
	// Browsers and curl resolve *.localhost themselves; Go asks the system, which may not.
	loopback := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", req.URL.Port()))
	}
	res, err := (&http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: loopback, DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 4<<10))
	answer = strings.TrimSpace(string(body))
	fmt.Fprintln(d.cli.Out, answer)
	return s.GetUrl(), answer, err
}
