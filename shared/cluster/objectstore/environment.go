package objectstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"os"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Region returns the region for which requests are signed.
func (s *S3) Region() string { return s.region }

// environmentRegion returns the region of the AWS variables or, if the credentials come from
// the AWS chain too, that of the profile. It is empty if there is none.
func (c Config) environmentRegion(ctx context.Context) string {
	region := cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if region != "" || c.Region != "" || c.AccessKey != "" {
		return region
	}
	profile, _ := config.LoadDefaultConfig(ctx) // loading the credentials reports the error
	return profile.Region
}

// bundleTLS trusts the certificates of AWS_CA_BUNDLE in addition to the system's. It returns
// nil if the variable is not set.
func bundleTLS() (*tls.Config, error) {
	path := os.Getenv("AWS_CA_BUNDLE")
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot read AWS_CA_BUNDLE: %w", err)
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(text) {
		return nil, ci.Errorf(ci.Invalid, "cannot use AWS_CA_BUNDLE: %s contains no PEM certificate", path)
	}
	return &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, nil
}
