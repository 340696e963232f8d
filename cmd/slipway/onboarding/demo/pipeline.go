package demo

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// reviewer is the local user who approves the promotion to production.
const reviewer = "reviewer"

// hosts reports whether the demo deploys what it builds.
func (d *demo) hosts() bool { return d.project.pushed() && d.docker }

// createEnvironments lets the next release move through the service's pipeline.
func (d *demo) createEnvironments(ctx context.Context) error {
	if !d.hosts() {
		return nil
	}
	d.title("Create the environments of the pipeline in .slipway/service.yaml")
	if err := d.slipway(ctx, "env", "create", "beta", "--tier", "staging"); err != nil {
		return err
	}
	return d.slipway(ctx, "env", "create", "prod", "--tier", "production")
}

// promote follows the last push through beta and an approval to production.
func (d *demo) promote(ctx context.Context) error {
	if !d.project.pushed() {
		return nil
	}
	d.title("The run became a release: beta deploys and verifies it")
	if !d.docker {
		fmt.Fprintln(d.cli.Out, "hosting needs Docker, so the demo skips the deployment")
		d.row("service hosted", 0, "skipped: hosting needs Docker")
		return nil
	}
	begun := time.Now()
	p, err := d.promotionOf(ctx, "beta")
	if err == nil {
		err = d.slipway(ctx, "promotion", "show", p.GetId(), "--wait")
	}
	if err != nil {
		return err
	}
	d.released = p.GetCommit()
	d.row("beta", time.Since(begun), p.GetRelease()+" deployed and verified")

	d.title("Production waits for an approval by another user")
	begun = time.Now()
	if p, err = d.promotionOf(ctx, "prod"); err != nil {
		return err
	}
	if code, err := d.code(ctx, "promote", "prod", "--plan"); err != nil || code != cli.ExitFailed {
		return fmt.Errorf("expected a closed gate (exit code 1); the plan ended with code %d (%w)", code, err)
	}
	asReviewer := *d
	if asReviewer.env, err = d.signIn(ctx, reviewer); err != nil {
		return err
	}
	fmt.Fprintf(d.cli.Out, "signed in as %s with that link\n", reviewer)
	if err := asReviewer.slipway(ctx, "promotion", "approve", p.GetId(), "--wait"); err != nil {
		return err
	}
	d.row("production", time.Since(begun), "approved by "+reviewer+", deployed and verified")
	return nil
}

// rollBack pushes a commit that passes its tests and fails its verification.
func (d *demo) rollBack(ctx context.Context) error {
	if !d.hosts() {
		return nil
	}
	d.title("Push a bad release: it passes its tests, but reports the wrong version")
	begun, workflow := time.Now(), filepath.Join(d.root, ".slipway", d.project.workflow+".yaml")
	text, err := os.ReadFile(workflow)
	if err == nil {
		err = os.WriteFile(workflow, bytes.ReplaceAll(text, []byte("main.version="), []byte("main.Version=")), 0o644)
	}
	if err != nil {
		return err
	}
	if err := d.push(ctx, "Rename the version variable"); err != nil {
		return err
	}
	if err := d.slipway(ctx, "runs", "watch", d.pushedRunID); err != nil {
		return err
	}
	p, err := d.promotionOf(ctx, "beta")
	if err != nil {
		return err
	}
	if code, err := d.code(ctx, "promotion", "show", p.GetId(), "--wait"); err != nil || code != cli.ExitFailed {
		return fmt.Errorf("expected the verification to fail (exit code 1); the promotion ended with code %d (%w)", code, err)
	}
	if err := d.slipway(ctx, "pipeline", "ls"); err != nil {
		return err
	}
	d.row("bad release", time.Since(begun), p.GetRelease()+" failed its verification and was rolled back")
	return nil
}

// showServing checks that both environments answer with the good release.
func (d *demo) showServing(ctx context.Context) error {
	if !d.hosts() {
		return nil
	}
	d.title("Both environments serve the good release")
	for _, environment := range []string{"beta", "prod"} {
		begun := time.Now()
		url, answer, err := d.request(ctx, environment)
		if err != nil {
			return err
		}
		if version := d.released[:12]; !strings.Contains(answer, version) {
			return fmt.Errorf("expected %s to answer with the version %s; it answered %q", url, version, answer)
		}
		d.row("service hosted", time.Since(begun), url+" answered: "+answer)
	}
	return nil
}

// promotionOf waits until the release of the last push has a promotion to an environment.
func (d *demo) promotionOf(ctx context.Context, environment string) (*pb.Promotion, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		var res pb.ListPromotionsResponse
		if err := d.askFor(ctx, &res, "promotion", "ls", environment); err != nil {
			return nil, fmt.Errorf("run %s was not promoted to %s: %w", d.pushedRunID, environment, err)
		}
		if list := res.GetPromotions(); len(list) > 0 && list[0].GetBuildRun() == d.pushedRunID {
			return list[0], nil
		}
		retry.Pause(ctx, 100*time.Millisecond)
	}
}

func (d *demo) askFor(ctx context.Context, result proto.Message, args ...string) error {
	out, err := d.ask(ctx, append(args, "-o", "json")...)
	if err != nil {
		return err
	}
	return protojson.Unmarshal(out, result)
}

// signIn adds a local user, opens their one-time link as a browser would, and returns the variables for their commands.
func (d *demo) signIn(ctx context.Context, name string) ([]string, error) {
	fmt.Fprintln(d.cli.Out, d.cli.Style(d.cli.Out).Dim("$ slipway user link "+name))
	var link pb.CreateSignInLinkResponse
	if err := d.askFor(ctx, &link, "user", "link", name); err != nil {
		return nil, err
	}
	if err := d.slipway(ctx, "member", "add", name, "--tenant", "default"); err != nil {
		return nil, err
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		return nil, err
	}
	browser := &http.Client{Jar: jar, Timeout: time.Minute}
	defer browser.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link.GetUrl(), nil)
	if err != nil {
		return nil, err
	}
	page, err := browser.Do(req)
	if err != nil {
		return nil, err
	}
	page.Body.Close()
	token, err := slipwayv1connect.NewPersonalTokenServiceClient(sameOrigin{browser}, d.told.URL).CreatePersonalToken(ctx, &pb.CreatePersonalTokenRequest{Name: "demo"})
	if err != nil {
		return nil, fmt.Errorf("cannot sign in as %s: %w", name, err)
	}
	return append(slices.Clip(d.env), "SLIPWAY_TOKEN="+token.GetSecret()), nil
}

// sameOrigin sends requests as the web UI's page does, so that the session cookie counts.
type sameOrigin struct{ *http.Client }

// Do implements connect.HTTPClient.
func (c sameOrigin) Do(req *http.Request) (*http.Response, error) {
	req.Header.Set("Sec-Fetch-Site", "same-origin")
	return c.Client.Do(req)
}
