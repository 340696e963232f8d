package hostnet

import (
	"bytes"
	"cmp"
	"fmt"
	"net/url"
	"os"
	"strings"
)

// Detected is the network that an installer finds in its caller's environment.
type Detected struct {
	Proxy   string
	NoProxy Hosts
	// CA has certificates in PEM. An installer saves a copy, because a service may not see the caller's files.
	CA       []byte
	Warnings []string
}

func getenv(upper string) string { return cmp.Or(os.Getenv(upper), os.Getenv(strings.ToLower(upper))) }

// Detect completes explicit from the usual variables. bucket is the store's endpoint, or empty.
func Detect(explicit Settings, bucket string) (Detected, error) {
	n, ca, err := explicit.parse()
	if err != nil {
		return Detected{}, err
	}
	d := Detected{Proxy: explicit.Proxy, NoProxy: explicit.NoProxy, CA: ca}
	if n.Proxy == "" {
		err = d.findProxy(bucket)
	}
	if ca == nil {
		d.findCA()
	}
	return d, err
}

func (d *Detected) findProxy(bucket string) (err error) {
	secure := cmp.Or(getenv("HTTPS_PROXY"), getenv("ALL_PROXY"))
	plain := cmp.Or(getenv("HTTP_PROXY"), getenv("ALL_PROXY"))
	if secure == "" && plain == "" {
		return nil
	}
	d.Proxy, err = normalizeProxy(cmp.Or(secure, plain))
	if err != nil {
		return fmt.Errorf("cannot use the proxy in HTTPS_PROXY, HTTP_PROXY or ALL_PROXY: %w", err)
	}
	other, _ := normalizeProxy(cmp.Or(plain, secure)) // an invalid one differs too
	if other != d.Proxy {
		d.Warnings = append(d.Warnings, "HTTP_PROXY differs from HTTPS_PROXY, which is used for both protocols")
	}
	if len(d.NoProxy) > 0 {
		return nil
	}
	d.NoProxy = d.NoProxy.With(os.Getenv("NO_PROXY"), os.Getenv("no_proxy"))
	// The setting covers both protocols. A bucket that the variables leave direct stays so.
	proxies := map[string]string{"http": plain, "https": secure}
	endpoint, err := url.Parse(bucket)
	if err == nil && proxies[endpoint.Scheme] == "" {
		d.NoProxy = d.NoProxy.With(endpoint.Hostname())
	}
	return nil
}

func (d *Detected) findCA() {
	for _, path := range environmentFiles() {
		certificates, err := ReadCertificates(path)
		if err != nil {
			d.Warnings = append(d.Warnings, "a CA variable is ignored: "+err.Error())
			continue
		}
		// Many systems point these variables at their own roots, without having a private CA.
		if d.Proxy != "" || !bytes.Equal(certificates, SystemRoots()) {
			d.CA = Merge(d.CA, certificates)
		}
	}
}

// Differs reports whether d has a proxy, an exception or a certificate that saved lacks.
func (d Detected) Differs(saved Settings) bool {
	n, ca, _ := saved.parse() // an invalid setting lacks everything
	proxy, _ := normalizeProxy(d.Proxy)
	sameExceptions := n.NoProxy.With(d.NoProxy...).String() == n.NoProxy.String()
	sameProxy := proxy == n.Proxy && sameExceptions
	lacksProxy := d.Proxy != "" && !sameProxy
	return lacksProxy || !bytes.Equal(Merge(ca, d.CA), ca)
}
