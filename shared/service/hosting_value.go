package service

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Value is the value of a variable that has secrets inside.
type Value []Part

// Part is literal text, or the name of a secret.
type Part struct {
	Text   string `json:",omitempty"`
	Secret string `json:",omitempty"`
	// URLEncode percent-encodes the secret, so that it can be any part of a URL.
	URLEncode bool `json:",omitempty"`
}

// String returns the value as a service file has it.
func (v Value) String() string {
	var b strings.Builder
	for _, p := range v {
		switch {
		case p.Secret == "":
			b.WriteString(p.Text)
		case p.URLEncode:
			b.WriteString("${{ urlencode(secrets." + p.Secret + ") }}")
		default:
			b.WriteString("${{ secrets." + p.Secret + " }}")
		}
	}
	return b.String()
}

// Render returns the value with the secrets filled in.
func (v Value) Render(secrets map[string][]byte) string {
	var b strings.Builder
	for _, p := range v {
		switch {
		case p.Secret == "":
			b.WriteString(p.Text)
		case p.URLEncode:
			b.WriteString(urlEncode(secrets[p.Secret]))
		default:
			b.Write(secrets[p.Secret])
		}
	}
	return b.String()
}

// ComposedSecret returns the key in Credentials.Secrets of a variable of Config.Composed, for a step
// that runs beside a deployment. No secret can have that name.
func ComposedSecret(variable string) string { return ci.DeploymentSecret("$" + variable) }

// urlEncode percent-encodes all but the unreserved characters of RFC 3986. A pure package cannot import net/url.
func urlEncode(data []byte) string {
	var b strings.Builder
	for _, c := range data {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte("-_.~", c) >= 0 {
			b.WriteRune(rune(c))
		} else {
			fmt.Fprintf(&b, "%%%02X", c)
		}
	}
	return b.String()
}

// SecretNames returns the sorted names of all secrets that the configuration uses: as variables,
// inside values and as files, in `deploy` and in every process and job.
func (c *Config) SecretNames() (names []string) {
	add := func(secrets map[string]string, composed map[string]Value, files []ContainerFile) {
		names = slices.AppendSeq(names, maps.Values(secrets))
		for _, value := range composed {
			for _, p := range value {
				names = append(names, p.Secret)
			}
		}
		for _, f := range files {
			names = append(names, f.Secret)
		}
	}
	add(c.Secrets, c.Composed, c.Files)
	for _, p := range slices.Concat(c.Processes, c.Jobs) {
		add(p.Secrets, p.Composed, p.Files)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}
