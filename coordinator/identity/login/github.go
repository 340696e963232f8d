package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"golang.org/x/oauth2"
)

const (
	gitHubCom      = "https://github.com"
	gitHubPageSize = 100
	maxGitHubBody  = 8 << 20
)

// gitHub is the web application flow of a GitHub OAuth app. A user's groups are
// their organizations, as ORG, and their teams, as ORG/TEAM.
type gitHub struct {
	url    string
	client *http.Client
}

func (g gitHub) endpoint() oauth2.Endpoint {
	return oauth2.Endpoint{AuthURL: g.url + "/login/oauth/authorize", TokenURL: g.url + "/login/oauth/access_token", AuthStyle: oauth2.AuthStyleInParams}
}

func (gitHub) scopes() []string { return []string{"read:org"} }

// api returns the root of the REST API. GitHub's own hosts have it on a
// subdomain, and GitHub Enterprise Server under a path.
func (g gitHub) api() string {
	if g.url == gitHubCom || strings.HasSuffix(g.url, ".ghe.com") {
		return strings.Replace(g.url, "://", "://api.", 1)
	}
	return g.url + "/api/v3"
}

func (g gitHub) identify(ctx context.Context, token *oauth2.Token, _ string) (identity, error) {
	var user struct {
		ID                 int64
		Login, Name, Email string
	}
	if _, err := g.get(ctx, token, "/user", &user); err != nil {
		return identity{}, err
	}
	if user.ID == 0 {
		return identity{}, errors.New("GET /user returned no id")
	}
	// The id is the subject: a login can be renamed, and then taken by somebody else.
	who := identity{subject: strconv.FormatInt(user.ID, 10), login: user.Login, displayName: user.Name, email: user.Email}
	for _, path := range []string{"/user/orgs", "/user/teams"} {
		for page, more := 1, true; more && len(who.groups) <= maxGroups; page++ {
			var items []struct {
				Login, Slug  string
				Organization struct{ Login string }
			}
			var err error
			if more, err = g.get(ctx, token, fmt.Sprintf("%s?per_page=%d&page=%d", path, gitHubPageSize, page), &items); err != nil {
				return identity{}, err
			}
			for _, item := range items {
				if item.Slug != "" {
					item.Login = item.Organization.Login + "/" + item.Slug
				}
				who.groups = append(who.groups, item.Login)
			}
		}
	}
	return who, nil
}

// get reads one response, and reports whether it announces a next page.
func (g gitHub) get(ctx context.Context, token *oauth2.Token, path string, into any) (more bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, g.api()+path, nil)
	if err != nil {
		return false, err
	}
	req.Header.Set("Accept", "application/vnd.github+json")
	token.SetAuthHeader(req)
	res, err := g.client.Do(req)
	if err != nil {
		return false, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return false, fmt.Errorf("GET %s: %s", path, res.Status)
	}
	if err := json.NewDecoder(io.LimitReader(res.Body, maxGitHubBody)).Decode(into); err != nil {
		return false, fmt.Errorf("GET %s: %w", path, err)
	}
	return strings.Contains(res.Header.Get("Link"), `rel="next"`), nil
}
