package builder

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// The host's CA reaches each RUN instruction as secret mounts, and its variables as build arguments, so neither is in the
// image's files or environment. The mounts are in /dev, where they leave no mount point in a layer.
const (
	caDir      = "/dev/"
	caSecret   = "slipway-ca.pem"
	aptSecret  = "slipway-apt.conf"
	wgetSecret = "slipway-wgetrc"
)

var (
	runKeyword = lazyregexp.New(`(?i)^\s*RUN`)
	// mountingFrontend matches the Dockerfile frontends that know RUN --mount.
	mountingFrontend = lazyregexp.New(`(^|/)docker/dockerfile(-upstream)?($|@|:($|[a-z]|1($|[-@]|\.([2-9]|1\d))))`)
)

// caSecrets returns the files that RUN mounts. apt and wget read no CA variable.
func caSecrets(bundle []byte) map[string][]byte {
	return map[string][]byte{
		caSecret:   bundle,
		aptSecret:  []byte(`Acquire::https::CaInfo "` + caDir + caSecret + "\";\n"),
		wgetSecret: []byte("ca_certificate = " + caDir + caSecret + "\n"),
	}
}

// caMounts returns the flags that follow RUN.
func caMounts() string {
	var flags strings.Builder
	for _, id := range slices.Sorted(maps.Keys(caSecrets(nil))) {
		flags.WriteString(" --mount=type=secret,id=" + id + ",target=" + caDir + id + ",mode=0444")
	}
	return flags.String()
}

// useHostNetwork gives the build the proxy's password and the private CA. It must follow pinBases, which replaces lines.
func (b *builder) useHostNetwork() {
	for _, name := range b.source.addProxyLogin(b.job.HostProxy) {
		b.say("warning: %s lacks the proxy's password, which `ARG %[1]s` would record in the image; remove that instruction", name)
	}
	if len(b.job.CABundle) == 0 {
		return
	}
	frontend := b.frontend()
	if frontend != "" && !mountingFrontend.MatchString(frontend) {
		b.say("warning: with the syntax %s, RUN does not get the host's private CA", frontend)
		return
	}
	b.source.addCA()
}

// frontend returns the image that interprets the Dockerfile, or "" for the engine's own parser.
func (b *builder) frontend() string {
	name := b.job.Build.Args[syntaxArg]
	for _, directive := range b.source.dockerfile.Directives {
		if name == "" && directive.Keyword == "SYNTAX" {
			name = directive.Text
		}
	}
	return name
}

// addProxyLogin completes the arguments that have the host's proxy. It skips and returns those that the Dockerfile declares.
func (s *source) addProxyLogin(proxy string) (declared []string) {
	public := hostnet.Network{Proxy: proxy}.WithoutLogin().Proxy
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		declares := func(in instruction) bool {
			return slices.ContainsFunc(declarations(in), func(arg [2]string) bool { return arg[0] == name })
		}
		switch {
		case proxy == public || s.args[name] != public:
		case slices.ContainsFunc(s.dockerfile.instructions(), declares):
			declared = append(declared, name)
		default:
			s.args[name] = proxy
		}
	}
	// BuildKit sets both cases from either argument, in no fixed order.
	for _, name := range declared {
		for _, spelling := range []string{strings.ToUpper(name), strings.ToLower(name)} {
			if s.args[spelling] == proxy {
				s.args[spelling] = public
			}
		}
	}
	return declared
}

// addCA rewrites the stages that have a RUN instruction. Each element of lines remains one line of the user's file.
func (s *source) addCA() {
	variables := hostnet.CAVariables(caDir+caSecret, caDir+caSecret)
	variables["APT_CONFIG"] = caDir + aptSecret
	variables["SYSTEM_WGETRC"] = caDir + wgetSecret
	arguments := "\nARG " + strings.Join(hostnet.Overlay(nil, variables), " ")
	for _, stage := range s.dockerfile.Stages {
		runs := false
		for _, in := range stage.Instructions {
			if in.Keyword == "RUN" {
				s.lines[in.First-1] = runKeyword.ReplaceAllString(s.lines[in.First-1], "${0}"+caMounts())
				runs = true
			}
		}
		if runs {
			s.lines[stage.Instructions[0].Last-1] += arguments
		}
	}
}

// withUserLine corrects the line number in a parse error for the lines that addCA has inserted.
func (s *source) withUserLine(cause string) string {
	at := errorLine.FindStringSubmatchIndex(cause)
	if at == nil {
		return cause
	}
	remaining, _ := strconv.Atoi(cause[at[2]:at[3]]) // the pattern has matched digits
	for i, line := range s.lines {
		remaining -= 1 + strings.Count(line, "\n")
		if remaining <= 0 {
			return cause[:at[2]] + strconv.Itoa(i+1) + cause[at[3]:]
		}
	}
	return cause
}
