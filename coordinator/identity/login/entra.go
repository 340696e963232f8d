package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"golang.org/x/oauth2"
)

// errGroupsOmitted marks a sign-in whose groups the provider has, and Slipway cannot read.
// Going on without them would silently take the user's roles away.
var errGroupsOmitted = errors.New("the ID token omits the user's groups")

const maxGraphBody = 1 << 20

// graph returns the root of Microsoft Graph if the issuer is Entra ID, or "". Graph serves
// the userinfo endpoint, on a host that differs between Microsoft's clouds.
func (d *discovery) graph() string {
	if root, ok := strings.CutSuffix(d.UserInfoEndpoint(), "/oidc/userinfo"); ok && d.GraphHost != "" {
		return root
	}
	return ""
}

// omitsClaim reports whether a token refers to a claim instead of holding it, as Entra ID
// does for a user with more than 200 groups.
func omitsClaim(claims map[string]any, name string) bool {
	elsewhere, _ := claims["_claim_names"].(map[string]any)
	return claims[name] == nil && (elsewhere[name] != nil || name == "groups" && claims["hasgroups"] == true)
}

// omittedGroups reads the IDs of the user's groups from Microsoft Graph. It does not follow
// the token's _claim_sources, which can name the retired Azure AD Graph.
func (o openID) omittedGroups(ctx context.Context, token *oauth2.Token) ([]string, error) {
	root := o.discovery.graph()
	if root == "" {
		return nil, fmt.Errorf("%w; configure the provider to send fewer groups", errGroupsOmitted)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, root+"/v1.0/me/getMemberGroups", strings.NewReader(`{"securityEnabledOnly":false}`))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	token.SetAuthHeader(req)
	res, err := o.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w, and Microsoft Graph is unreachable: %w", errGroupsOmitted, err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%w, and Microsoft Graph answers %s; grant User.Read, or send only the groups assigned to the application",
			errGroupsOmitted, res.Status)
	}
	var groups struct{ Value []string }
	if err := json.NewDecoder(io.LimitReader(res.Body, maxGraphBody)).Decode(&groups); err != nil {
		return nil, fmt.Errorf("%w, and Microsoft Graph's answer is invalid: %w", errGroupsOmitted, err)
	}
	return groups.Value, nil
}
