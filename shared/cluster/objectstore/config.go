package objectstore

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	defaultRegion = "us-east-1"
	// An upload holds uploadConcurrency+1 parts in memory, so parts are small.
	partSize          = 8 << 20
	uploadConcurrency = 3
	// maxSize is the size of S3's maximum of 10,000 parts. For larger objects, the SDK would buffer larger parts, and
	// a step can create a huge sparse file at no cost.
	maxSize = 10_000 * partSize
	// The SDK tries a call this often, over one or two seconds, which covers a transient error. The caller handles
	// outages, because it knows how long it can wait.
	maxAttempts = 3
	baseBackoff = 500 * time.Millisecond
	maxBackoff  = time.Second
)

// Config identifies a bucket and how to connect to it.
type Config struct {
	Endpoint  string // URL of an S3 service; empty means AWS
	Region    string // default: from the AWS environment, else us-east-1
	Bucket    string // required
	AccessKey string // empty means the usual AWS chain: variables, files, instance role
	SecretKey string
	PathStyle bool // http://host/bucket/key instead of http://bucket.host/key
	// CredentialsFile, if set, is the only source of credentials; see Credentials.Save.
	// While it is missing or expired, calls fail with ci.Unavailable.
	CredentialsFile string `json:",omitempty"`
}

func (c Config) check() error {
	if c.Bucket == "" {
		return ci.FieldErrorf(ci.Invalid, "bucket", "cannot open an object store: the bucket has no name")
	}
	if (c.AccessKey == "") != (c.SecretKey == "") {
		return ci.FieldErrorf(ci.Invalid, "access_key", "cannot open bucket %s: access key and secret key must be set together", c.Bucket)
	}
	return nil
}

// endpoint is the service's base URL, without a path.
func (c Config) endpoint() (*url.URL, error) {
	raw := c.Endpoint
	if raw == "" {
		raw = "https://s3." + c.Region + ".amazonaws.com"
	}
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
		return nil, ci.FieldErrorf(ci.Invalid, "endpoint", "cannot open bucket %s: endpoint %q is not a URL like https://s3.example.com", c.Bucket, raw)
	}
	u.Path = ""
	return u, nil
}

// supportsVirtualHost reports whether the bucket's name can prefix the host name. That excludes IP addresses, and
// over HTTPS names with dots, which a wildcard certificate does not cover.
func (c Config) supportsVirtualHost(base *url.URL) bool {
	return net.ParseIP(base.Hostname()) == nil && (base.Scheme != "https" || !strings.Contains(c.Bucket, "."))
}

// S3 is a Bucket in an S3 service. It is safe for concurrent use.
type S3 struct {
	cfg     Config
	bucket  string
	region  string
	path    bool
	base    *url.URL
	creds   aws.CredentialsProvider
	signer  *v4.Signer // of requests that Do sends
	http    *http.Client
	client  *s3.Client
	presign *s3.PresignClient
	upload  *transfermanager.Client
}

var _ Bucket = (*S3)(nil)

// Open creates a client without calling the store, so that the caller's usual retries handle an outage at startup.
// Check calls the store.
func Open(ctx context.Context, cfg Config) (*S3, error) {
	if err := cfg.check(); err != nil {
		return nil, err
	}
	cfg.Region = cmp.Or(cfg.Region, cfg.environmentRegion(ctx), defaultRegion)
	base, err := cfg.endpoint()
	if err != nil {
		return nil, err
	}
	roundTripper := transport()
	if roundTripper.TLSClientConfig, err = bundleTLS(); err != nil {
		return nil, err
	}
	client := &http.Client{
		Transport: roundTripper,
		// A redirect would drop the signature, or send it to another host.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	creds, err := cfg.credentials(ctx)
	if err != nil {
		return nil, err
	}
	return newS3(cfg, base, client, creds), nil
}

func newS3(cfg Config, base *url.URL, client *http.Client, creds aws.CredentialsProvider) *S3 {
	opts := s3.Options{
		Region:       cfg.Region,
		Credentials:  creds,
		HTTPClient:   client,
		UsePathStyle: cfg.PathStyle,
		Retryer:      retryer(maxAttempts, func(o *retry.StandardOptions) { o.BaseDelay, o.MaxBackoff = baseBackoff, maxBackoff }),
		APIOptions:   []func(*middleware.Stack) error{unsignedAcceptEncoding},
		// Stores other than AWS reject or ignore the newer default checksums.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
	}
	if cfg.Endpoint != "" {
		opts.BaseEndpoint = aws.String(base.String())
	}
	c := s3.New(opts)
	return &S3{
		cfg: cfg, bucket: cfg.Bucket, region: cfg.Region, path: cfg.PathStyle || !cfg.supportsVirtualHost(base), base: base,
		creds: creds, http: client, client: c,
		signer:  v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }),
		presign: s3.NewPresignClient(c),
		upload: transfermanager.New(partsClient{c}, func(o *transfermanager.Options) {
			o.PartSizeBytes = partSize
			o.MultipartUploadThreshold = partSize
			o.Concurrency = uploadConcurrency
			o.FailTimeout = 10 * time.Second
			// It does not follow the client's setting.
			o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		}),
	}
}

// unsignedAcceptEncoding makes the SDK set Accept-Encoding after it has signed a request. The front end of Google
// Cloud Storage changes that header, and so would invalidate the signature.
func unsignedAcceptEncoding(stack *middleware.Stack) error {
	const id = "DisableAcceptEncodingGzip"
	setHeader, found := stack.Finalize.Get(id)
	if !found { // a presigned URL has no headers
		return nil
	}
	_, err := stack.Finalize.Remove(id)
	if err != nil {
		return err
	}
	return stack.Finalize.Add(setHeader, middleware.After)
}

// credentials returns the configured credentials, regardless of the process's AWS variables. Without any, it returns
// the AWS default chain.
func (c Config) credentials(ctx context.Context) (aws.CredentialsProvider, error) {
	if c.CredentialsFile != "" {
		return credentialsFile(c.CredentialsFile), nil
	}
	if c.AccessKey != "" {
		return credentials.NewStaticCredentialsProvider(c.AccessKey, c.SecretKey, ""), nil
	}
	// The chain uses the SDK's own HTTP client, because AWS_CA_BUNDLE fails with any other.
	chain, err := config.LoadDefaultConfig(ctx, config.WithRegion(c.Region))
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot find AWS credentials for bucket %s: %w", c.Bucket, err)
	}
	return chain.Credentials, nil
}

func transport() *http.Transport {
	dialer := &net.Dialer{Timeout: 5 * time.Second, KeepAlive: 30 * time.Second, Control: setUserTimeout}
	return httptransport.New(&http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           dialer.DialContext,
		ForceAttemptHTTP2:     true,
		MaxIdleConns:          256,
		MaxIdleConnsPerHost:   64,
		IdleConnTimeout:       90 * time.Second,
		TLSHandshakeTimeout:   10 * time.Second,
		ResponseHeaderTimeout: 30 * time.Second,
		ExpectContinueTimeout: time.Second,
		// Objects are returned as stored, without transparent decompression.
		DisableCompression: true,
	})
}

// setUserTimeout closes a connection whose peer acknowledges nothing for a minute. By default, the kernel retransmits
// for 15 minutes.
func setUserTimeout(_, _ string, c syscall.RawConn) error {
	var refused error
	err := c.Control(func(fd uintptr) {
		refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(time.Minute/time.Millisecond))
	})
	return errors.Join(err, refused)
}

// Name returns the bucket's name.
func (s *S3) Name() string { return s.bucket }

// Check requests the bucket once, to detect a wrong endpoint, name or key before the first upload.
func (s *S3) Check(ctx context.Context) error {
	_, err := s.client.HeadBucket(ctx, &s3.HeadBucketInput{Bucket: &s.bucket})
	if err != nil {
		return s.wrapError("reach", "", err)
	}
	return nil
}

// Close closes idle connections. Calls in flight continue.
func (s *S3) Close() { s.http.CloseIdleConnections() }

// noLimit never refuses a retry, because the number of attempts is already limited.
type noLimit struct{}

func (noLimit) GetToken(context.Context, uint) (func() error, error) {
	return func() error { return nil }, nil
}
func (noLimit) AddTokens(uint) error { return nil }
