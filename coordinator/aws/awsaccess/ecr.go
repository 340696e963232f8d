package awsaccess

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

// ecrHost matches the IPv4, FIPS and dual-stack names of a private registry.
var ecrHost = lazyregexp.New(
	`^([0-9]{12})\.(?:dkr\.ecr(?:-fips)?\.([a-z0-9-]+)\.amazonaws\.com(?:\.cn)?|dkr-ecr(?:-fips)?\.([a-z0-9-]+)\.on\.aws)$`)

// registryActions cover pulls, pushes and pull-through caches, but no deletion.
var registryActions = []string{
	"ecr:BatchCheckLayerAvailability", "ecr:BatchGetImage", "ecr:GetDownloadUrlForLayer",
	"ecr:InitiateLayerUpload", "ecr:UploadLayerPart", "ecr:CompleteLayerUpload", "ecr:PutImage",
	"ecr:BatchImportUpstreamImage", "ecr:CreateRepository",
}

// locateRegistry returns the account and region of a registry. On AWS it refuses
// any host but ECR's, because the host receives the token.
func (c *Client) locateRegistry(host, role string) (service.AWSLocation, error) {
	match := ecrHost.FindStringSubmatch(host)
	switch {
	case match != nil:
		return service.AWSLocation{Account: match[1], Region: match[2] + match[3]}, nil
	case !c.store.Location().OnAWS(): // an emulator's registry
		return service.AWSLocation{Account: service.RoleAccount(role), Region: c.Region()}, nil
	}
	return service.AWSLocation{}, ci.FieldErrorf(ci.Invalid, "registry",
		"a role works only with a private ECR registry, such as 123456789012.dkr.ecr.eu-west-1.amazonaws.com, and %s is not one", host)
}

// RegistryRequest asks for a session that can do nothing but use one registry.
func (c *Client) RegistryRequest(tenant ci.TenantID, host, role string) (r objectstore.RoleRequest, region string, err error) {
	at, err := c.locateRegistry(host, role)
	if err != nil {
		return r, "", err
	}
	repositories := "arn:" + partition(role) + ":ecr:" + at.Region + ":" + at.Account + ":repository/*"
	policy, err := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": []any{
		map[string]any{"Effect": "Allow", "Action": "ecr:GetAuthorizationToken", "Resource": "*"},
		map[string]any{"Effect": "Allow", "Action": registryActions, "Resource": repositories},
	}})
	r = objectstore.RoleRequest{Role: role, Session: "registry." + string(tenant), ExternalID: service.RegistryExternalID(tenant), Policy: string(policy)}
	return r, at.Region, err
}

// RegistryLogin returns a recent login for a tenant's ECR registry. ECR accepts it for 12 hours.
func (c *Client) RegistryLogin(ctx context.Context, tenant ci.TenantID, host, role string) (ci.RegistryLogin, error) {
	return c.logins.get(ctx, string(tenant)+" "+host+" "+role, func(ctx context.Context) (ci.RegistryLogin, error) {
		request, region, err := c.RegistryRequest(tenant, host, role)
		if err != nil {
			return ci.RegistryLogin{}, err
		}
		session, err := c.AssumeRole(ctx, request)
		if err != nil {
			return ci.RegistryLogin{}, err
		}
		return c.LoginWith(ctx, session, region, host)
	})
}

// LoginWith exchanges a session for a new ECR login.
func (c *Client) LoginWith(ctx context.Context, session objectstore.Credentials, region, host string) (ci.RegistryLogin, error) {
	var out struct {
		AuthorizationData []struct{ AuthorizationToken string }
	}
	err := ECR.Call(ctx, c.ConfigWith(session, region), "GetAuthorizationToken", struct{}{}, &out)
	if err != nil {
		return ci.RegistryLogin{}, err
	}
	for _, data := range out.AuthorizationData {
		token, err := base64.StdEncoding.DecodeString(data.AuthorizationToken)
		user, password, _ := strings.Cut(string(token), ":")
		if err == nil && password != "" {
			return ci.RegistryLogin{Registry: host, Username: user, Password: password}, nil
		}
	}
	return ci.RegistryLogin{}, ci.Errorf(ci.Invalid, "ecr:GetAuthorizationToken returned no valid token for %s", host)
}
