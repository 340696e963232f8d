package hostnet

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
)

const nodeVariable = "NODE_EXTRA_CA_CERTS"

// CANames are the variables from which common tools take a file of CA certificates.
var CANames = []string{
	"SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "GIT_PROXY_SSL_CAINFO", "AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "PIP_CERT", nodeVariable,
}

// SystemBundles are where Linux distributions keep their roots.
var SystemBundles = []string{
	"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem",
	"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
}

// CAVariables points tools at bundle, which replaces their roots. Node.js adds extra to its own instead.
func CAVariables(bundle, extra string) map[string]string {
	variables := map[string]string{}
	for _, name := range CANames {
		variables[name] = bundle
	}
	variables[nodeVariable] = extra
	return variables
}

// Merge returns each certificate of some PEM texts once. It drops everything else, such as a private key.
func Merge(texts ...[]byte) (merged []byte) {
	seen := map[string]bool{}
	for _, text := range texts {
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			isCertificate := block.Type == "CERTIFICATE" || block.Type == "TRUSTED CERTIFICATE"
			if isCertificate && !seen[string(block.Bytes)] {
				seen[string(block.Bytes)] = true
				merged = append(merged, pem.EncodeToMemory(block)...)
			}
		}
	}
	return merged
}

// ReadCertificates returns the certificates of a PEM file, or an error if it has none.
func ReadCertificates(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if !x509.NewCertPool().AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", path)
	}
	return Merge(text), nil
}

// Bundle returns the host's roots with the private CA, or nil without one.
func (n Network) Bundle() ([]byte, error) {
	if n.BundleFile == "" {
		return nil, nil
	}
	return os.ReadFile(n.BundleFile)
}

// EnvironmentRoots returns the certificates in the files that this process's CA variables name.
func EnvironmentRoots() []byte {
	var texts [][]byte
	for _, path := range environmentFiles() {
		text, _ := os.ReadFile(path) // the variable's own tool reports a missing file
		texts = append(texts, text)
	}
	return Merge(texts...)
}

func environmentFiles() (paths []string) {
	for _, name := range CANames {
		path := os.Getenv(name)
		if path != "" && !slices.Contains(paths, path) {
			paths = append(paths, path)
		}
	}
	return paths
}

// SystemRoots returns the host's root certificates in PEM, or nil.
func SystemRoots() []byte {
	for _, path := range SystemBundles {
		text, err := os.ReadFile(path)
		if err == nil {
			return Merge(text)
		}
	}
	return nil
}
