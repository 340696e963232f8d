package gateway

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// awsPrefix is the prefix of the environment variables for AWS endpoints and credentials.
const awsPrefix = "AWS_"

// awsEnv returns the AWS variables of this process.
func awsEnv() map[string]string {
	env := map[string]string{}
	for _, kv := range os.Environ() {
		if name, value, _ := strings.Cut(kv, "="); strings.HasPrefix(name, awsPrefix) {
			env[name] = value
		}
	}
	return env
}

// setAWSEnv replaces the AWS variables of this process with want. Nil leaves them unchanged.
func setAWSEnv(want map[string]string) error {
	have := awsEnv()
	if want == nil || maps.Equal(have, want) {
		return nil
	}
	for name := range have {
		if _, ok := want[name]; !ok {
			_ = os.Unsetenv(name)
		}
	}
	for name, value := range want {
		if !strings.HasPrefix(name, awsPrefix) {
			continue
		}
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("cannot inherit the variable %s: %w", name, err)
		}
	}
	return nil
}

// store is the S3 endpoint's upstream. Its bucket can be replaced while requests are waiting.
type store struct {
	mu     sync.RWMutex
	bucket *objectstore.S3
}

func (s *store) swap(b *objectstore.S3) {
	s.mu.Lock()
	old := s.bucket
	s.bucket = b
	s.mu.Unlock()
	if old != nil {
		old.Close()
	}
}

func (s *store) current() objectstore.Bucket {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.bucket
}

func (s *store) close() {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.bucket != nil {
		s.bucket.Close()
	}
}

// Do implements s3gate.Upstream.
func (s *store) Do(ctx context.Context, req *http.Request) (*http.Response, error) {
	s.mu.RLock()
	b := s.bucket
	s.mu.RUnlock()
	return b.Do(ctx, req)
}
