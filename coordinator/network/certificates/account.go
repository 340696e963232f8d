package certificates

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net/http"
	"net/mail"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
)

const requestTimeout = 20 * time.Second

// Registration is what an administrator supplies to create an account, and that is not stored.
type Registration struct {
	EABKeyID, EABKey string
	AgreeToTerms     bool
}

// Register returns settings with their account. It keeps the account of old if the directory is the
// same and the CA still knows it. Otherwise it creates one, with a new key.
func Register(ctx context.Context, vault Vault, old *state.ACME, settings state.ACME, r Registration) (*state.ACME, error) {
	if err := checkSettings(&settings, r); err != nil {
		return nil, err
	}
	ca := dial(&settings)
	defer ca.close()
	directory, err := ca.GetDirectory(ctx)
	if err != nil {
		return nil, ci.FieldErrorf(ci.Invalid, "directory", "cannot read the ACME directory: %s", explain(err))
	}
	err = checkProfile(directory, settings.Profile)
	if err != nil {
		return nil, err
	}
	account := acme.Account{TermsOfServiceAgreed: r.AgreeToTerms}
	if settings.Email != "" {
		account.Contact = []string{"mailto:" + settings.Email}
	}
	if old != nil && old.Directory == settings.Directory && (r.EABKeyID == "" || r.EABKeyID == old.EABKeyID) {
		if kept, err := ca.update(ctx, vault, old, account.Contact); kept || err != nil {
			return &settings, err
		}
	}
	if meta := directory.Meta; meta != nil && meta.TermsOfService != "" && !r.AgreeToTerms {
		return nil, ci.FieldErrorf(ci.Invalid, "agree_to_terms", "the CA has terms of service at %s; accept them with --agree-to-terms",
			ci.Cut(meta.TermsOfService, 300))
	} else if meta != nil && meta.ExternalAccountRequired && r.EABKeyID == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "eab_key_id", "the CA requires an external account binding; pass --eab-key-id and --eab-key-file")
	}
	var encoded []byte
	if account.PrivateKey, encoded, err = newKey(); err != nil {
		return nil, err
	}
	if settings.Key, err = vault.Seal(ctx, "", state.ACMEKeyPurpose, encoded); err != nil {
		return nil, err
	}
	if r.EABKeyID != "" {
		// CAs hand the key out in either base64 alphabet, with or without padding.
		key := strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(strings.TrimSpace(r.EABKey))
		if err := account.SetExternalAccountBinding(ctx, ca.Client, acme.EAB{KeyID: r.EABKeyID, MACKey: key}); err != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "eab_hmac_key", "cannot use the key of the external account binding: %s", err)
		}
	}
	if account, err = ca.NewAccount(ctx, account); err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot create an account at the CA: %s", explain(err))
	}
	settings.Account, settings.EABKeyID = account.Location, r.EABKeyID
	settings.Thumbprint, err = account.Thumbprint()
	return &settings, err
}

func checkProfile(directory acme.Directory, profile string) error {
	var offered []string
	if directory.Meta != nil {
		offered = slices.Sorted(maps.Keys(directory.Meta.Profiles))
	}
	if profile == "" || slices.Contains(offered, profile) {
		return nil
	}
	return ci.FieldErrorf(ci.Invalid, "profile", "the CA has no profile %q; it offers %s, and --certificate-profile \"\" selects its default",
		ci.Cut(profile, 100), cmp.Or(ci.Cut(strings.Join(offered, ", "), 300), "none"))
}

func checkSettings(s *state.ACME, r Registration) error {
	const maxText = 500
	if u, err := url.Parse(s.Directory); err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || len(s.Directory) > maxText {
		return ci.FieldErrorf(ci.Invalid, "directory",
			"name the CA's directory with --directory, as an https URL such as https://acme-v02.api.letsencrypt.org/directory")
	}
	if a, err := mail.ParseAddress(s.Email); s.Email != "" && (err != nil || a.Address != s.Email || len(s.Email) > maxText) {
		return ci.FieldErrorf(ci.Invalid, "email", "%q is not an e-mail address", ci.Cut(s.Email, maxText))
	}
	if s.CA != "" && (len(s.CA) > maxPEM || strings.Contains(s.CA, "PRIVATE KEY") || !x509.NewCertPool().AppendCertsFromPEM([]byte(s.CA))) {
		return ci.FieldErrorf(ci.Invalid, "ca_pem", "the CA file must have up to %d KiB of certificates in PEM, and no key", maxPEM>>10)
	}
	if (r.EABKeyID == "") != (r.EABKey == "") || len(r.EABKeyID) > maxText {
		return ci.FieldErrorf(ci.Invalid, "eab_key_id", "an external account binding needs a key ID of up to %d bytes, and its key", maxText)
	}
	return s.Check()
}

// update sets the contact of an existing account. It returns false if the account or its key is lost.
func (ca *client) update(ctx context.Context, vault Vault, old *state.ACME, contact []string) (bool, error) {
	key, err := accountKey(ctx, vault, old)
	if err != nil {
		return false, nil // a new account replaces one whose key cannot be decrypted
	}
	_, err = ca.UpdateAccount(ctx, acme.Account{Location: old.Account, PrivateKey: key, Contact: contact})
	problem, _ := errors.AsType[acme.Problem](err)
	switch {
	case err == nil:
		return true, nil
	case problem.Type == acme.ProblemTypeAccountDoesNotExist || problem.Type == acme.ProblemTypeUnauthorized:
		return false, nil
	}
	return false, ci.Errorf(ci.Invalid, "cannot update the account at the CA: %s", explain(err))
}

func accountKey(ctx context.Context, vault Vault, settings *state.ACME) (crypto.Signer, error) {
	encoded, err := vault.Open(ctx, "", state.ACMEKeyPurpose, settings.Key)
	if err != nil {
		return nil, err
	}
	return parseKey(string(encoded))
}

// client is an ACME client for one order or registration.
type client struct {
	*acme.Client
	transport *http.Transport
	// retryAfter is the Retry-After of a 429 response, which the library does not report.
	retryAfter time.Duration
}

func dial(settings *state.ACME) *client {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if settings.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(settings.CA))
	}
	ca := &client{transport: httptransport.New(&http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: config})}
	ca.Client = &acme.Client{
		Directory: settings.Directory, UserAgent: "slipway", HTTPClient: &http.Client{Transport: ca, Timeout: requestTimeout},
	}
	return ca
}

func (ca *client) close() { ca.transport.CloseIdleConnections() }

// RoundTrip sends a request, and notes how long a rate limit lasts.
func (ca *client) RoundTrip(req *http.Request) (*http.Response, error) {
	const maxResponse = 1 << 20
	res, err := ca.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	res.Body = http.MaxBytesReader(nil, res.Body, maxResponse)
	if res.StatusCode == http.StatusTooManyRequests {
		ca.retryAfter = retryAfter(res.Header.Get("Retry-After"), time.Now())
	}
	return res, nil
}

// retryAfter reads seconds or a date. A rate limit without either lasts an hour.
func retryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return at.Sub(now)
	}
	return time.Hour
}

// explain returns the cause of a failed call on one line, without the library's description of its own steps.
func explain(err error) string {
	text := err.Error()
	if problem, ok := errors.AsType[acme.Problem](err); ok {
		text = problem.Detail
		for _, sub := range problem.Subproblems {
			text += ": " + sub.Detail
		}
		text += " (" + strings.TrimPrefix(problem.Type, acme.ProblemTypeNamespace) + ")"
	} else if call, ok := errors.AsType[*url.Error](err); ok {
		text = call.Error()
	}
	// The CA quotes what a server has answered, which may be anything.
	printable := strings.Map(func(r rune) rune {
		if !strconv.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
	return ci.Cut(strings.Join(strings.Fields(printable), " "), 600)
}
