package dispatch

import (
	"cmp"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/service"
)

// endpointForm keeps anything but HOST:PORT out of the hosts files of containers.
var endpointForm = lazyregexp.New(`^[a-z0-9][a-z0-9.-]{0,252}:\d{1,5}$`)

// resourceEndpoints returns the sorted HOST:PORT of a service's buckets and stacks.
func (s *Service) resourceEndpoints(v *state.View, k service.Key) (endpoints []string) {
	for _, resources := range state.CloudResourcesOf(v, k) {
		s.addCloudEnv(resources.Env)
		for _, name := range resources.Buckets {
			endpoints = append(endpoints, bucketEndpoints(resources.Env[service.BucketVariable(name)], resources.Env)...)
		}
		for _, stack := range resources.Stacks {
			endpoints = append(endpoints, stackEndpoints(stack)...)
		}
	}
	endpoints = slices.DeleteFunc(endpoints, func(e string) bool { return !endpointForm.MatchString(e) })
	slices.Sort(endpoints)
	return slices.Compact(endpoints)
}

// bucketEndpoints covers virtual-hosted and path-style requests.
func bucketEndpoints(bucket string, env map[string]string) (endpoints []string) {
	stores := []string{awsEndpoint("s3", env["AWS_REGION"])}
	if custom := env["AWS_ENDPOINT_URL_S3"]; custom != "" {
		stores = []string{urlEndpoint(custom)}
	} else if env["AWS_REGION"] == "us-east-1" {
		stores = append(stores, "s3.amazonaws.com:443")
	}
	for _, store := range stores {
		endpoints = append(endpoints, store)
		if host, _, _ := net.SplitHostPort(store); net.ParseIP(host) == nil {
			endpoints = append(endpoints, bucket+"."+store)
		}
	}
	return endpoints
}

// stackEndpoints returns the outputs Host and Port, the outputs that are URLs, and the APIs of the stack's policy.
func stackEndpoints(stack *service.Stack) []string {
	endpoints := []string{strings.ToLower(stack.Outputs["Host"]) + ":" + stack.Outputs["Port"]}
	for _, value := range stack.Outputs {
		endpoints = append(endpoints, urlEndpoint(value))
	}
	for _, grant := range stack.Grants {
		for _, arn := range grant.Resources {
			parts := strings.Split(arn, ":") // arn:PARTITION:SERVICE:REGION:ACCOUNT:RESOURCE
			if len(parts) < 6 || parts[3] == "" {
				continue
			}
			endpoints = append(endpoints, awsEndpoint(parts[2], parts[3]))
			if parts[2] == "dynamodb" { // current SDKs call an endpoint of the account
				endpoints = append(endpoints, awsEndpoint(parts[4]+".ddb", parts[3]))
			}
		}
	}
	return endpoints
}

func awsEndpoint(api, region string) string {
	if strings.HasPrefix(region, "cn-") {
		return api + "." + region + ".amazonaws.com.cn:443"
	}
	return api + "." + region + ".amazonaws.com:443"
}

// urlEndpoint returns the HOST:PORT of an HTTP or HTTPS URL, or "".
func urlEndpoint(text string) string {
	u, err := url.Parse(text)
	if err != nil {
		return ""
	}
	port := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	if port == "" {
		return ""
	}
	return strings.ToLower(u.Hostname()) + ":" + cmp.Or(u.Port(), port)
}
