package iamgate

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// request is a call to AWS.
type request struct {
	*http.Request
	key, region, service string
	body                 []byte
	form                 url.Values
}

var credentialScope = regexp.MustCompile(`Credential=([^/]+)/[0-9]+/([^/]+)/([^/]+)/`)

// readRequest parses a call, and leaves its body readable.
func readRequest(r *http.Request) (request, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return request{}, err
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	parsed := request{Request: r, body: body}
	match := credentialScope.FindStringSubmatch(r.Header.Get("Authorization") + "Credential=" + r.URL.Query().Get("X-Amz-Credential"))
	if match != nil {
		parsed.key, parsed.region, parsed.service = match[1], match[2], match[3]
	}
	if parsed.service == "sts" || parsed.service == "cloudformation" || parsed.service == "autoscaling" {
		parsed.form, _ = url.ParseQuery(string(body)) // without an action, the call is denied
	}
	return parsed, nil
}

// arn names a resource of the request's service and region.
func (r request) arn(account, resource string) string {
	return "arn:aws:" + r.service + ":" + r.region + ":" + account + ":" + resource
}

// needs returns the permissions of a call by a principal of the account, as the Service Authorization Reference lists them.
func (r request) needs(account string, bucketOwners map[string]string) []permission {
	switch r.service {
	case "s3":
		return r.s3Needs(account, bucketOwners)
	case "sts":
		if r.form.Get("Action") == "GetCallerIdentity" {
			return nil
		}
		keys := map[string]string{}
		if r.form.Has("ExternalId") {
			keys["sts:ExternalId"] = r.form.Get("ExternalId")
		}
		return []permission{{"sts:" + r.form.Get("Action"), r.form.Get("RoleArn"), keys}}
	case "cloudformation":
		return r.stackNeeds(account)
	case "autoscaling":
		return r.groupNeeds(account)
	}
	return r.jsonNeeds(account)
}

// groupNeeds gives all Auto Scaling groups of a region one ARN, because a termination names only its instance.
func (r request) groupNeeds(account string) []permission {
	action := r.form.Get("Action")
	resource := r.arn(account, "autoScalingGroup")
	if strings.HasPrefix(action, "Describe") {
		resource = "*"
	}
	return []permission{{action: "autoscaling:" + action, resource: resource}}
}

func (r request) stackNeeds(account string) []permission {
	stack := "*"
	if r.form.Has("StackName") {
		stack = r.arn(account, "stack/"+r.form.Get("StackName")+"/id")
	}
	needs := []permission{{action: "cloudformation:" + r.form.Get("Action"), resource: stack}}
	if r.form.Has("StackPolicyBody") {
		needs = append(needs, permission{action: "cloudformation:SetStackPolicy", resource: stack})
	}
	if r.form.Has("Tags.member.1.Key") {
		needs = append(needs, permission{action: "cloudformation:TagResource", resource: stack})
	}
	if r.form.Has("RoleARN") {
		needs = append(needs, permission{action: "iam:PassRole", resource: r.form.Get("RoleARN")})
	}
	return needs
}

// handlerNeeds returns the main call that CloudFormation would make for each resource of a new stack.
// moto creates them internally.
func (r request) handlerNeeds(account string) (needs []permission) {
	if r.form.Get("Action") != "CreateStack" {
		return nil
	}
	here, name := r.region+":"+account, r.form.Get("StackName")+"-Resource"
	if strings.Contains(r.form.Get("TemplateBody"), "AWS::SQS::Queue") {
		needs = append(needs, permission{action: "sqs:CreateQueue", resource: "arn:aws:sqs:" + here + ":" + name})
	}
	if strings.Contains(r.form.Get("TemplateBody"), "AWS::DynamoDB::Table") {
		needs = append(needs, permission{action: "dynamodb:CreateTable", resource: "arn:aws:dynamodb:" + here + ":table/" + name})
	}
	return needs
}

func (r request) jsonNeeds(account string) []permission {
	var in struct {
		QueueURL, QueueName, TableName string
		RequestItems                   map[string]any
		TransactItems                  []struct{ ConditionCheck struct{ TableName string } }
	}
	_ = json.Unmarshal(r.body, &in) // without a resource, the call needs the action on *
	_, operation, _ := strings.Cut(r.Header.Get("X-Amz-Target"), ".")
	resource := "*"
	switch {
	case in.QueueURL != "":
		resource = r.arn(path.Base(path.Dir(in.QueueURL)), path.Base(in.QueueURL))
	case in.QueueName != "":
		resource = r.arn(account, in.QueueName)
	case in.TableName != "":
		resource = r.arn(account, "table/"+in.TableName)
	case len(in.RequestItems) == 1:
		resource = r.arn(account, "table/"+slices.Collect(maps.Keys(in.RequestItems))[0])
	case len(in.TransactItems) == 1:
		operation, resource = "ConditionCheckItem", r.arn(account, "table/"+in.TransactItems[0].ConditionCheck.TableName)
	}
	return []permission{{action: r.service + ":" + operation, resource: resource}}
}

// s3Actions maps a method, a kind of resource and a subresource to an action.
var s3Actions = map[string]string{
	"PUT bucket": "CreateBucket", "DELETE bucket": "DeleteBucket", "GET bucket": "ListBucket", "HEAD bucket": "ListBucket",
	"GET bucket uploads": "ListBucketMultipartUploads", "GET bucket location": "GetBucketLocation",
	"GET object": "GetObject", "HEAD object": "GetObject", "PUT object": "PutObject", "DELETE object": "DeleteObject",
	"GET object tagging": "GetObjectTagging", "PUT object tagging": "PutObjectTagging",
	"POST object uploads": "PutObject", "PUT object uploadId": "PutObject", "POST object uploadId": "PutObject",
	"GET object uploadId": "ListMultipartUploadParts", "DELETE object uploadId": "AbortMultipartUpload",
}

var deletedKey = regexp.MustCompile(`<Key>([^<]+)</Key>`)

// s3Target returns the bucket and the key of a virtual-hosted or a path-style request.
func (r request) s3Target() (bucket, key string) {
	target := strings.TrimPrefix(r.URL.Path, "/")
	bucket, _, hosted := strings.Cut(r.Host, ".s3.")
	if hosted {
		return bucket, target
	}
	bucket, key, _ = strings.Cut(target, "/")
	return bucket, key
}

func (r request) s3Needs(account string, bucketOwners map[string]string) (needs []permission) {
	const prefix = "arn:aws:s3:::"
	bucket, key := r.s3Target()
	query := r.URL.Query()
	keys := map[string]string{"s3:ResourceAccount": account, "s3:prefix": query.Get("prefix")}
	owner := bucketOwners[bucket]
	if owner != "" && owner != account {
		return []permission{{action: "s3:CrossAccountAccess", resource: prefix + bucket}} // no bucket has a policy
	}
	if query.Has("delete") {
		for _, match := range deletedKey.FindAllSubmatch(r.body, -1) {
			needs = append(needs, permission{"s3:DeleteObject", prefix + bucket + "/" + string(match[1]), keys})
		}
		return needs
	}
	call, resource := r.Method+" bucket", prefix+bucket
	if key != "" {
		call, resource = r.Method+" object", resource+"/"+key
	}
	for _, subresource := range []string{"uploads", "uploadId", "location", "tagging", "acl", "policy", "lifecycle", "versioning"} {
		if query.Has(subresource) {
			call += " " + subresource
		}
	}
	source, _ := url.PathUnescape(r.Header.Get("X-Amz-Copy-Source"))
	if source != "" {
		needs = append(needs, permission{"s3:GetObject", prefix + strings.TrimPrefix(source, "/"), keys})
	}
	action, known := s3Actions[call]
	if !known {
		action = "Unknown(" + call + ")"
	}
	return append(needs, permission{"s3:" + action, resource, keys})
}
