package session

import "strings"

// certHint returns a remedy to append to a certificate error, or "" for other errors. It covers certificates
// outside their validity period, usually due to clock skew, and unknown CAs. It matches text because the RPC
// layers discard the error type.
func certHint(err error) string {
	if strings.Contains(err.Error(), "certificate has expired or is not yet valid") {
		return "; compare the clocks of this host and of the coordinator's"
	}
	if strings.Contains(err.Error(), "expired certificate") { // the coordinator rejected the agent's certificate
		return "; an agent whose certificate has expired rejoins by itself, or logs why the cluster refuses it;" +
			" if it does neither, compare the clocks of both hosts"
	}
	if strings.Contains(err.Error(), "signed by unknown authority") {
		return "; if the cluster's CA was replaced while this agent was offline, join again (slipway agent join --force)"
	}
	return ""
}
