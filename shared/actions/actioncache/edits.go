package actioncache

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/shellword"
)

// noForgeURL is github.server_url for a run without a forge. GitHub's clients treat a name below localhost like github.com.
const noForgeURL = "http://slipway.localhost"

// Variables returns the environment through which a job uses its GITHUB_TOKEN. serverURL is the forge's, or empty.
func Variables(serverURL, token string) map[string]string {
	serverURL = cmp.Or(serverURL, noForgeURL)
	env := map[string]string{
		"GITHUB_SERVER_URL": serverURL, "GITHUB_API_URL": jobendpoint.URL + jobendpoint.APIPath,
		"GITHUB_GRAPHQL_URL": jobendpoint.URL + jobendpoint.GraphQLPath,
	}
	// Actions that push build a URL of the forge with the token in it. Some assume HTTPS and no path.
	if server, err := url.Parse(serverURL); err == nil {
		login := "x-access-token:" + token + "@"
		endpoint := strings.Replace(jobendpoint.URL, "://", "://"+login, 1) + "/"
		exact := insteadOf(endpoint, server.Scheme+"://"+login+server.Host+server.Path+"/")
		env["GIT_CONFIG_PARAMETERS"] = exact + " " + insteadOf(endpoint, "https://"+login+server.Host+"/")
	}
	return env
}

var forgeToken = regexp.MustCompile(`^(gh[a-z]_|github_pat_|[0-9a-f]{40}$)`)

// UseOwnToken points the variables of a step at the forge's API if the step has a token for the forge in place of
// the job's, which is the only one that the job endpoint accepts. An action's inputs count before its environment.
func UseOwnToken(env map[string]string, jobToken, apiURL string) {
	own := forgeToken.MatchString(env["GITHUB_TOKEN"]) || forgeToken.MatchString(env["GH_TOKEN"])
	for name, value := range env {
		if !strings.HasPrefix(name, "INPUT_") || !strings.HasSuffix(name, "TOKEN") {
			continue
		}
		if forgeToken.MatchString(value) {
			own = true
			break
		}
		own = own && value != jobToken
	}
	if own && apiURL != "" {
		env["GITHUB_API_URL"], env["GITHUB_GRAPHQL_URL"] = apiURL, strings.TrimSuffix(apiURL, "/v3")+"/graphql"
	}
}

// insteadOf returns an entry of GIT_CONFIG_PARAMETERS, which all versions of git read.
func insteadOf(replacement, prefix string) string {
	return shellword.Quote("url." + replacement + ".insteadOf=" + prefix)
}

// edits are the changes that an action needs to run outside GitHub.
type edits struct {
	// checkout is set for actions/checkout and its forks.
	checkout *jobendpoint.Checkout
}

// tokenIfValid is how the setup actions choose a token for api.github.com, which would refuse the job's.
const tokenIfValid = "github.server_url == 'https://github.com' && github.token || ''"

// apply returns the content of a file after the edits.
func (e edits) apply(name string, content io.Reader) (io.Reader, error) {
	ext, base := path.Ext(name), path.Base(name)
	script, metadata := ext == ".js" || ext == ".cjs" || ext == ".mjs", base == "action.yml" || base == "action.yaml"
	if !script && !metadata {
		return content, nil
	}
	data, err := io.ReadAll(content)
	if err != nil {
		return nil, err
	}
	switch {
	case metadata:
		data = bytes.ReplaceAll(data, []byte(tokenIfValid), []byte("''"))
	case e.checkout != nil && name == "dist/index.js" && !bytes.HasPrefix(data, []byte("#!")):
		data = append([]byte(checkoutPrologue(e.checkout)), data...)
	case script:
		data = jobendpoint.AllowArtifacts(data)
	}
	return bytes.NewReader(data), nil
}

// checkoutPrologue sends actions/checkout to the job endpoint if it has the job's token, which the forge would refuse.
// With another token or an SSH key it goes to the forge. The code is one line, so line numbers stay.
func checkoutPrologue(c *jobendpoint.Checkout) string {
	var config []string
	for _, root := range c.Roots {
		config = append(config, insteadOf(jobendpoint.URL+jobendpoint.GitPath+"/", root))
	}
	arguments, _ := json.Marshal([]string{jobendpoint.URL, strings.Join(config, " "), c.UploadRef}) // cannot fail for strings
	return strings.Join(strings.Fields(`;((env, [url, config, uploadRef]) => {
		if (env.INPUT_TOKEN !== env.ACTIONS_RUNTIME_TOKEN || env["INPUT_SSH-KEY"]) return;
		if (env["INPUT_GITHUB-SERVER-URL"] === env.GITHUB_SERVER_URL) env["INPUT_GITHUB-SERVER-URL"] = "";
		env.GITHUB_SERVER_URL = url;
		env.GIT_CONFIG_PARAMETERS = [env.GIT_CONFIG_PARAMETERS, config].filter(Boolean).join(" ");
		if (!uploadRef) return;
		if (env.INPUT_REF === env.GITHUB_SHA || env.INPUT_REF === env.GITHUB_REF) env.INPUT_REF = "";
		env.GITHUB_REF = uploadRef;
		env.GITHUB_SHA = "";
	})`), " ") + "(globalThis.process.env, " + string(arguments) + ");"
}
