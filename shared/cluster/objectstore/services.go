package objectstore

import (
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"

	"github.com/slipway-ci/slipway/shared/ci"
)

// ServiceConfig configures a client of another AWS service with the store's credentials and region.
// Outside AWS it points to the store's own endpoint, where an emulator serves all services.
func (s *S3) ServiceConfig() aws.Config {
	cfg := aws.Config{Region: s.region, Credentials: s.creds, HTTPClient: s.http, Retryer: func() aws.Retryer {
		return retryer(maxAttempts, func(o *retry.StandardOptions) { o.MaxBackoff = maxBackoff })
	}}
	if !s.Location().OnAWS() {
		cfg.BaseEndpoint = aws.String(s.base.String())
	}
	return cfg
}

// ServiceError classifies an error of such a client, and reduces it to the service's message. It returns nil for nil.
func ServiceError(call string, err error) error {
	if err == nil {
		return nil
	}
	return ci.Errorf(kindOf(err), "%s failed: %w", call, storeError{err})
}
