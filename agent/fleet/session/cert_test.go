package session

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestCertHint(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want string
	}{
		{fmt.Errorf("tls: failed to verify certificate: %w", x509.CertificateInvalidError{Cert: &x509.Certificate{}, Reason: x509.Expired}), "clocks"},
		{errors.New("remote error: tls: expired certificate"), "clocks"},
		{errors.New("remote error: tls: expired certificate"), "rejoins by itself"},
		{x509.UnknownAuthorityError{}, "join --force"},
		{errors.New("connection refused"), ""},
	} {
		if got := certHint(c.err); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%v: %q", c.err, got)
		}
	}
}
