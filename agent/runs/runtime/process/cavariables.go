package process

// caVariables tell common tools where the host's CA certificates are. A process step inherits
// them from the agent, because it cannot download anything through a TLS proxy without them.
var caVariables = []string{
	"SSL_CERT_FILE", "SSL_CERT_DIR", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "NODE_EXTRA_CA_CERTS", "REQUESTS_CA_BUNDLE", "PIP_CERT",
}
