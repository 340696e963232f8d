package objectstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
)

// Each try of a request waits this long for valid credentials: a new agent can receive its
// first step just before its first credentials.
const (
	credentialsWait = 2 * time.Second
	credentialsPoll = 50 * time.Millisecond
)

// Save atomically replaces the file that Config.CredentialsFile names.
func (c Credentials) Save(path string) error {
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, data, 0o600)
}

// credentialsFile reads the file for every request, so that all processes that
// share it see a refresh immediately.
type credentialsFile string

// noCredentials means that a request was not sent, and can succeed after a refresh.
type noCredentials struct{ why error }

func (e noCredentials) Error() string {
	return fmt.Sprintf("this agent has no valid temporary S3 credentials: %v; check the agent's log and `slipway cluster status`", e.why)
}

// RetryableError has the SDK retry, so that a large upload keeps its finished parts.
func (noCredentials) RetryableError() bool { return true }

// Retrieve implements aws.CredentialsProvider.
func (f credentialsFile) Retrieve(ctx context.Context) (aws.Credentials, error) {
	c, err := f.read()
	for end := time.Now().Add(credentialsWait); err != nil; c, err = f.read() {
		if ctx.Err() != nil || time.Now().After(end) {
			return aws.Credentials{}, noCredentials{err}
		}
		select {
		case <-ctx.Done():
		case <-time.After(credentialsPoll):
		}
	}
	return aws.Credentials{
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken,
		CanExpire: true, Expires: c.Expiration,
	}, nil
}

func (f credentialsFile) read() (c Credentials, err error) {
	data, err := os.ReadFile(string(f))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return c, errors.New("it has not received any yet")
	case err != nil:
		return c, err
	case json.Unmarshal(data, &c) != nil:
		return c, fmt.Errorf("%s is damaged", f)
	case !time.Now().Before(c.Expiration):
		return c, fmt.Errorf("they expired at %s", c.Expiration.UTC().Format(time.RFC3339))
	}
	return c, nil
}
