package installer

import (
	"cmp"
	"io/fs"
	"net"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"
)

// plan applies the command to the settings. Other hosts reach this one at detected, unless the command says otherwise.
func (in *installation) plan(detected netip.Addr) error {
	s := in.settings
	if in.installed != nil {
		return in.o.apply(s)
	}
	s.Listen = "0.0.0.0:7070" // other hosts download the binary from the API
	if in.o.address == "" {
		if !detected.IsValid() {
			return ci.Errorf(ci.Invalid, "this host has no network address: pass --address, which may be 127.0.0.1")
		}
		// An address that the coordinator finds by itself is not stored, so that it may change.
		if !foundByCoordinator(detected) {
			setAddress(s, detected)
		}
	}
	before := *s
	err := in.o.apply(s)
	if err != nil {
		return err
	}
	moved := s.DataDir != before.DataDir || s.SecretFile != before.SecretFile
	if moved || s.BootstrapExpect != before.BootstrapExpect {
		return cli.Usagef("the installer sets data_dir, secret_file and bootstrap_expect itself: remove them from --set and the environment, and use --dir for another directory")
	}
	if s.TLS.CertFile != "" && !strings.HasPrefix(s.APIAdvertise, "https://") {
		return cli.Usagef("tls.cert_file needs --set api_advertise=https://NAME:PORT, with a name in that certificate")
	}
	return nil
}

// apply overlays s with what the flags and the environment ask for.
func (o *options) apply(s *coordinatord.Settings) error {
	if o.address != "" {
		setAddress(s, netip.MustParseAddr(o.address)) // check has parsed it
	}
	if o.port != 0 {
		setPort(s, o.port)
	}
	err := settings.Load(settings.Source{Env: os.Environ()}, s)
	if err != nil {
		return err
	}
	s.Zone = cmp.Or(o.zone, s.Zone)
	if o.bucket != "" {
		err = o.applyBucket(s)
		if err != nil {
			return err
		}
	}
	return settings.Load(settings.Source{Set: o.set}, s)
}

func (o *options) applyBucket(s *coordinatord.Settings) error {
	at, err := parseBucket(o.bucket)
	if err != nil {
		return err
	}
	endpoint := strings.TrimRight(o.endpoint, "/")
	if at.endpoint != "" && endpoint != "" && at.endpoint != endpoint {
		return cli.Usagef("--bucket names the server %s, and --endpoint another: pass only one of them", at.endpoint)
	}
	if !at.onAWS {
		endpoint = cmp.Or(at.endpoint, endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"))
	}
	s.Store.Bucket = at.bucket
	s.Store.Prefix = at.prefix
	s.Store.Endpoint = cmp.Or(strings.TrimRight(endpoint, "/"), s.Store.Endpoint)
	s.Store.Region = cmp.Or(o.region, at.region, s.Store.Region)
	return nil
}

// location is a parsed --bucket.
type location struct {
	endpoint, region, bucket, prefix string
	// onAWS is set for a URL whose host name has the bucket and the region.
	onAWS bool
}

var (
	virtualHost = lazyregexp.New(`^(.+)\.s3(?:\.([a-z0-9-]+))?\.amazonaws\.com$`)
	bucketName  = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
)

func parseBucket(text string) (location, error) {
	// The messages omit the text, which may contain a password.
	invalid := cli.Usagef("cannot use --bucket: it must look like s3://BUCKET[/PREFIX] or https://HOST/BUCKET[/PREFIX]")
	if !strings.Contains(text, "://") {
		text = "s3://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.RawQuery != "" || u.Fragment != "" {
		return location{}, invalid
	}
	if u.User != nil {
		return location{}, cli.Usagef("cannot use --bucket with credentials in the URL: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	path := strings.Trim(u.Path, "/")
	var at location
	aws := virtualHost.FindStringSubmatch(u.Host)
	switch {
	case u.Scheme == "s3":
		at = location{bucket: u.Host, prefix: path}
	case u.Scheme != "http" && u.Scheme != "https":
		return location{}, invalid
	case aws != nil:
		at = location{bucket: aws[1], region: aws[2], prefix: path, onAWS: true}
	default:
		at.endpoint = u.Scheme + "://" + u.Host
		at.bucket, at.prefix, _ = strings.Cut(path, "/")
	}
	plainPrefix := at.prefix == "" || fs.ValidPath(at.prefix)
	if !bucketName.MatchString(at.bucket) || !plainPrefix {
		return location{}, invalid
	}
	return at, nil
}

// adopt gives s the shared settings and the bucket of a cluster.
func adopt(s *coordinatord.Settings, cluster *preflight.Response) error {
	err := s.Adopt(cluster.Settings)
	if err != nil {
		return err
	}
	store := cluster.Store
	s.Store.Endpoint = store.Endpoint
	s.Store.Region = cmp.Or(store.Region, s.Store.Region)
	s.Store.Bucket = store.Bucket
	s.Store.Prefix = store.Prefix
	if store.AccessKey != "" {
		s.Store.AccessKey = store.AccessKey
		s.Store.SecretKey = store.SecretKey
	}
	return nil
}

// setAddress makes other hosts use ip. The coordinator listens on all addresses, because ip may
// be that of a NAT, unless it is a loopback address.
func setAddress(s *coordinatord.Settings, ip netip.Addr) {
	host := ip.String()
	if ip.IsLoopback() {
		s.Listen = withHost(s.Listen, host)
		s.NodeListen = withHost(s.NodeListen, host)
		s.GossipListen = withHost(s.GossipListen, host)
		return
	}
	s.APIAdvertise = "https://" + withHost(s.Listen, host)
	s.NodeAdvertise = withHost(s.NodeListen, host)
	s.GossipAdvertise = withHost(s.GossipListen, host)
}

func setPort(s *coordinatord.Settings, port int) {
	listensAt, ok := strings.CutPrefix(s.APIAdvertise, "https://")
	if ok && portOf(listensAt) == portOf(s.Listen) {
		s.APIAdvertise = "https://" + withPort(listensAt, port)
	}
	s.Listen = withPort(s.Listen, port)
	s.NodeListen = withPort(s.NodeListen, port+1)
	s.NodeAdvertise = withPort(s.NodeAdvertise, port+1)
	s.GossipListen = withPort(s.GossipListen, port+2)
	s.GossipAdvertise = withPort(s.GossipAdvertise, port+2)
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address) // Validate reports a malformed address
	return port
}

func withHost(address, host string) string { return net.JoinHostPort(host, portOf(address)) }

// withPort leaves an empty address empty.
func withPort(address string, port int) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return net.JoinHostPort(host, strconv.Itoa(port))
}

// concrete replaces the wildcard in a listen address by ip.
func concrete(listen string, ip netip.Addr) string {
	host, _, _ := net.SplitHostPort(listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		return withHost(listen, ip.String())
	}
	return listen
}
