package installer

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	readyTimeout = 5 * time.Minute
	// settleTimeout is the wait for a vote, beyond membership.stabilise. Zones may rule out a promotion.
	settleTimeout = 45 * time.Second
	pollInterval  = 250 * time.Millisecond
	// pollsPerProgress gives a progress message about every ten seconds.
	pollsPerProgress = 40
	defaultVoters    = 5
)

// finish starts the coordinator whose files exist, and gathers the result.
func (in *installation) finish(ctx context.Context) (*result, error) {
	h := in.host
	err := h.installProgram()
	if err != nil {
		return nil, err
	}
	res := &result{
		Cluster:  in.secret.Authority.Cluster(),
		Zone:     in.settings.Zone,
		URL:      in.localURL(),
		Bucket:   in.bucketURL(),
		Config:   h.configFile,
		DataDir:  in.settings.DataDir,
		Running:  in.running(ctx),
		portable: h.portable,
	}
	if !res.Running && !h.serviceActive(ctx) {
		err = checkPorts(in.settings, h.systemd)
		if err != nil {
			return nil, err
		}
	}

	createsCluster := in.o.join == "" && in.settings.BootstrapExpect == 1
	needsTokens := createsCluster && !exists(in.dataFile(tokensFile))
	exited, stop, err := in.start(ctx, res.Running, needsTokens)
	if err != nil {
		return nil, err
	}
	defer stop()
	if h.systemd {
		res.Running = true
	} else {
		res.StartCommand = h.startCommand()
	}

	started := exited != nil
	var client *slipway.Client
	if started {
		client, err = in.connect(ctx, exited, res)
		if err != nil {
			return nil, err
		}
	}
	if client != nil {
		defer client.Close()
	}
	err = in.addJoinLines(ctx, client, needsTokens, res)
	if err != nil {
		return nil, err
	}

	// A coordinator that has not started has no admin token yet, but will create one.
	lacksAdminToken := started && client == nil
	if !lacksAdminToken {
		err = in.saveContext(res)
		if err != nil { // the join lines matter more
			in.warnings = append(in.warnings, "no context was saved: "+err.Error())
		}
	}
	res.Changed = h.changed
	res.Warnings = append([]string{}, in.warnings...)
	return res, nil
}

// start starts the coordinator if this command is responsible for that. exited is nil if the coordinator
// is left for the user to start. stop ends one that runs only for this command.
func (in *installation) start(ctx context.Context, running, needsTokens bool) (exited monitor, stop func(), err error) {
	leaveRunning := func() {}
	switch {
	case in.host.systemd:
		exited, err = in.startService(ctx, running)
		return exited, leaveRunning, err
	case running:
		neverExits := func(context.Context) error { return nil }
		return neverExits, leaveRunning, nil
	case needsTokens:
		// Only a cluster's first coordinator runs temporarily. A further one could become a voter, and then be missed.
		in.progress("creating the cluster")
		return in.host.startTemporary(ctx)
	}
	return nil, leaveRunning, nil
}

func (in *installation) startService(ctx context.Context, running bool) (monitor, error) {
	h := in.host
	if !h.serviceActive(ctx) {
		if running {
			return nil, ci.Errorf(ci.Conflict, "this coordinator already runs outside systemd: stop it, and repeat the command")
		}
		in.progress("starting %s", unit)
		err := h.prepare(ctx, in.settings.DataDir)
		if err != nil {
			return nil, err
		}
		err = h.handOver(in.settings.DataDir)
		if err != nil {
			return nil, err
		}
	}
	err := h.enableService(ctx)
	if err != nil {
		return nil, err
	}
	return h.startService(ctx)
}

// localURL is where this host reaches its coordinator's API, whatever its network address is.
func (in *installation) localURL() string {
	s := in.settings
	if s.TLS.CertFile != "" {
		return cmp.Or(s.APIAdvertise, s.PublicURL, "https://"+concrete(s.Listen, loopback))
	}
	if isLoopback(hostOf(s.Listen)) {
		return "http://" + s.Listen
	}
	return "https://" + concrete(s.Listen, loopback)
}

// caFile verifies the API at localURL. It is empty for plain HTTP.
func (in *installation) caFile() string {
	if strings.HasPrefix(in.localURL(), "http://") {
		return ""
	}
	if in.certFileLacks(in.localURL()) {
		return in.dataFile("ca.pem")
	}
	return cmp.Or(in.settings.TLS.CertFile, in.dataFile("ca.pem"))
}

// certFileLacks reports whether tls.cert_file is readable and does not cover a URL's host. The coordinator
// serves the certificate from the cluster's CA there.
func (in *installation) certFileLacks(address string) bool {
	pair, err := tls.LoadX509KeyPair(in.settings.TLS.CertFile, in.settings.TLS.KeyFile)
	if err != nil {
		return false
	}
	parsed, err := url.Parse(address)
	return err == nil && pair.Leaf.VerifyHostname(parsed.Hostname()) != nil
}

// connect waits until the coordinator is ready and has settled. It returns an admin's client,
// or nil if there is no initial token, as after its revocation or on joining after a rotation of the CA.
func (in *installation) connect(ctx context.Context, exited monitor, res *result) (*slipway.Client, error) {
	err := in.awaitReady(ctx, exited)
	if err != nil {
		return nil, err
	}
	token, err := cli.ReadToken(in.dataFile("token"))
	if err != nil {
		return nil, in.tolerateMissingToken(err)
	}
	client, err := cli.Dial(cli.Endpoint{Servers: []string{in.localURL()}, Token: token, CAFile: in.caFile(), Origin: in.host.configFile})
	if err != nil {
		return nil, err
	}
	err = in.awaitSettled(ctx, client, res)
	if err != nil {
		client.Close()
		return nil, in.tolerateMissingToken(err)
	}
	return client, nil
}

// tolerateMissingToken turns a missing or refused admin token into a warning, and returns any other error.
func (in *installation) tolerateMissingToken(err error) error {
	if ci.KindOf(err) != ci.Unauthenticated {
		return err
	}
	in.warnings = append(in.warnings, "this coordinator has no valid admin token, so no context was saved: use `slipway login` or `slipway context add`")
	return nil
}

func (in *installation) awaitReady(ctx context.Context, exited monitor) error {
	deadline := time.Now().Add(readyTimeout)
	for try := 1; ; try++ {
		notReady := in.checkReady(ctx)
		if notReady == nil {
			return nil
		}
		err := exited(ctx)
		if err != nil {
			return err
		}
		if time.Now().After(deadline) {
			return ci.Errorf(ci.Unavailable, "the coordinator is not ready after %s: %w; check its log, and repeat the command", readyTimeout, notReady)
		}
		if try%pollsPerProgress == 0 {
			in.progress("waiting for the coordinator: %v", notReady)
		}
		if !retry.Pause(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

func (in *installation) checkReady(ctx context.Context) error {
	roots := x509.NewCertPool()
	certificates, _ := os.ReadFile(in.caFile()) // the handshake fails until the coordinator has written it
	roots.AppendCertsFromPEM(certificates)
	client := http.Client{Timeout: dialTimeout, Transport: httptransport.New(&http.Transport{
		DisableKeepAlives: true,
		DialContext:       (&net.Dialer{}).DialContext,
		TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
	})}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, in.localURL()+"/readyz", nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return nil
	}
	why, _ := io.ReadAll(io.LimitReader(res.Body, 1<<10)) // the status is enough
	return errors.New(cmp.Or(strings.TrimSpace(string(why)), res.Status))
}

// awaitSettled waits until another coordinator may fail, as far as the cluster's size allows.
// A run that has changed nothing only reports the state.
func (in *installation) awaitSettled(ctx context.Context, client *slipway.Client, res *result) error {
	clusters := slipway.Service(client, slipwayv1connect.NewClusterServiceClient)
	deadline := time.Now().Add(settleTimeout + in.settings.Membership.Stabilise)
	maxVoters := cmp.Or(in.settings.Membership.Voters, defaultVoters)
	reported := ""
	for {
		status, err := clusters.GetCluster(ctx, &pb.GetClusterRequest{})
		if err != nil {
			return err
		}
		res.Members = &members{Coordinators: len(status.GetMembers()), Voters: voters(status), Tolerates: int(status.GetTolerates())}
		res.memberURLs = memberURLs(status)
		waiting := unsettled(status, maxVoters)
		if waiting == "" {
			return nil
		}
		if !in.host.changed || time.Now().After(deadline) {
			in.warnings = append(in.warnings, "the cluster is still waiting for "+waiting+": see `slipway cluster status`")
			return nil
		}
		if waiting != reported {
			in.progress("waiting for %s", waiting)
			reported = waiting
		}
		if !retry.Pause(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// unsettled describes what the cluster is waiting for, or returns "".
func unsettled(status *pb.GetClusterResponse, maxVoters int) string {
	lacksKey := fmt.Sprintf("coordinator %s lacks the wrapping key", status.GetAnsweredBy())
	for _, warning := range status.GetWarnings() {
		if strings.HasPrefix(warning, lacksKey) {
			return "this coordinator to receive the key of secrets"
		}
	}
	want := min(len(status.GetMembers()), maxVoters)
	if want%2 == 0 {
		want--
	}
	if voters(status) < want {
		return fmt.Sprintf("%d coordinators to vote", want)
	}
	return ""
}

// memberURLs returns the APIs of the other coordinators.
func memberURLs(status *pb.GetClusterResponse) (urls []string) {
	for _, member := range status.GetMembers() {
		if member.GetApi() != "" && member.GetNode() != status.GetAnsweredBy() {
			urls = append(urls, member.GetApi())
		}
	}
	slices.Sort(urls)
	return urls
}

func voters(status *pb.GetClusterResponse) (n int) {
	for _, member := range status.GetMembers() {
		if member.GetVoter() {
			n++
		}
	}
	return n
}
