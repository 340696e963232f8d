package dispatch

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestEndpointsOfResources(t *testing.T) {
	t.Parallel()
	grant := func(arn string) []service.Grant { return []service.Grant{{Resources: []string{arn}}} }
	for name, tc := range map[string]struct {
		got  []string
		want string
	}{
		"Amazon S3": {
			bucketEndpoints("b", map[string]string{"AWS_REGION": "eu-west-1"}),
			"b.s3.eu-west-1.amazonaws.com:443 s3.eu-west-1.amazonaws.com:443",
		},
		"store with an address": {bucketEndpoints("b", map[string]string{"AWS_ENDPOINT_URL_S3": "http://10.0.0.5:9000"}), "10.0.0.5:9000"},
		"database": {
			stackEndpoints(&service.Stack{
				Outputs: map[string]string{"Host": "DB.example.com", "Port": "5432", "Name": "app"},
				Grants:  grant("arn:aws:secretsmanager:eu-west-1:111:secret:db"),
			}),
			"db.example.com:5432 secretsmanager.eu-west-1.amazonaws.com:443",
		},
		"queue": {
			stackEndpoints(&service.Stack{Outputs: map[string]string{"Url": "https://sqs.eu-west-1.amazonaws.com/111/q"}}),
			"sqs.eu-west-1.amazonaws.com:443",
		},
		"table": {
			stackEndpoints(&service.Stack{Grants: grant("arn:aws-cn:dynamodb:cn-north-1:111:table/t")}),
			"111.ddb.cn-north-1.amazonaws.com.cn:443 dynamodb.cn-north-1.amazonaws.com.cn:443",
		},
	} {
		got := slices.DeleteFunc(tc.got, func(e string) bool { return !endpointForm.MatchString(e) })
		slices.Sort(got)
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%s: got %v, want %s", name, got, tc.want)
		}
	}
}
