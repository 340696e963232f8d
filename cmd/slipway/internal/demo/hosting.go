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

	"github.com/slipway-ci/slipway/cmd/slipway/internal/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// host deploys the image of the latest run and requests the service's URL.
func (d *demo) host(ctx context.Context) error {
	if !d.project.pushed() {
		return nil
	}
	d.title("Deploy the service to the environment beta")
	if !d.docker {
		fmt.Fprintln(d.cli.Out, "hosting needs Docker, so the demo skips the deployment")
		d.row("service hosted", 0, "skipped: hosting needs Docker")
		return nil
	}
	run, err := d.latest(ctx)
	if err != nil {
		return err
	}
	image, err := runview.FindStep(run, "image")
	if err != nil {
		return err
	}
	begun := time.Now()
	for _, args := range [][]string{
		{"env", "create", "beta"},
		{"deploy", "beta", "--image", image.GetOutputs()["ref"], "--wait"},
		{"service", "show", "beta"},
	} {
		if err := d.slipway(ctx, args...); err != nil {
			return err
		}
	}
	url, answer, err := d.request(ctx, "beta")
	if err != nil {
		return err
	}
	if version := run.GetSha()[:12]; !strings.Contains(answer, version) {
		return fmt.Errorf("expected %s to answer with the version %s; it answered %q", url, version, answer)
	}
	d.row("service hosted", time.Since(begun), url+" answered: "+answer)
	return nil
}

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
