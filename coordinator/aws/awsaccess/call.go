package awsaccess

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxAnswer bounds the body of an answer in bytes.
const maxAnswer = 1 << 20

// API is an AWS service that uses the JSON protocol. Slipway makes too few calls
// to these services to justify the build time of their generated clients.
type API struct {
	// Name is the service's name in signatures and IAM actions.
	Name                  string
	host, target, version string
}

// The services that coordinators call.
var (
	ECR      = API{Name: "ecr", host: "api.ecr", target: "AmazonEC2ContainerRegistry_V20150921", version: "1.1"}
	SQS      = API{Name: "sqs", host: "sqs", target: "AmazonSQS", version: "1.0"}
	DynamoDB = API{Name: "dynamodb", host: "dynamodb", target: "DynamoDB_20120810", version: "1.0"}
)

func (a API) endpoint(cfg aws.Config) string {
	if cfg.BaseEndpoint != nil {
		return *cfg.BaseEndpoint + "/"
	}
	if strings.HasPrefix(cfg.Region, "cn-") {
		return "https://" + a.host + "." + cfg.Region + ".amazonaws.com.cn/"
	}
	return "https://" + a.host + "." + cfg.Region + ".amazonaws.com/"
}

// Call calls an operation once, and decodes the answer into out unless that is nil.
// The error is ci.Unavailable if another attempt may succeed.
func (a API) Call(ctx context.Context, cfg aws.Config, operation string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	call := a.Name + ":" + operation
	status, body, err := a.send(ctx, cfg, operation, in)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "%s failed: %w", call, err)
	}
	if status != http.StatusOK {
		return refusal(call, status, body)
	}
	if out == nil {
		return nil
	}
	err = json.Unmarshal(body, out)
	if err != nil {
		return ci.Errorf(ci.Invalid, "%s failed: cannot decode the answer: %w", call, err)
	}
	return nil
}

func (a API) send(ctx context.Context, cfg aws.Config, operation string, in any) (status int, answer []byte, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return 0, nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, a.endpoint(cfg), bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Content-Type", "application/x-amz-json-"+a.version)
	req.Header.Set("X-Amz-Target", a.target+"."+operation)
	keys, err := cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return 0, nil, err
	}
	sum := sha256.Sum256(body)
	err = v4.NewSigner().SignHTTP(ctx, keys, req, hex.EncodeToString(sum[:]), a.Name, cfg.Region, time.Now())
	if err != nil {
		return 0, nil, err
	}
	res, err := cfg.HTTPClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer res.Body.Close()
	answer, err = io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	return res.StatusCode, answer, err
}

// refusal classifies an error answer. The JSON protocol uses status 400 for denials and throttling too.
func refusal(call string, status int, body []byte) error {
	var answer struct {
		Type    string `json:"__type"`
		Message string
	}
	if json.Unmarshal(body, &answer) != nil || answer.Type == "" {
		answer.Type = http.StatusText(status)
	}
	code := answer.Type[strings.LastIndexByte(answer.Type, '#')+1:]
	kind := ci.Invalid
	switch {
	case status >= 500, status == http.StatusTooManyRequests, strings.Contains(code, "Throttl"):
		kind = ci.Unavailable
	case status == http.StatusForbidden, strings.HasPrefix(code, "AccessDenied"):
		kind = ci.Forbidden
	}
	return ci.Errorf(kind, "%s failed: %w", call, &smithy.GenericAPIError{Code: code, Message: answer.Message})
}
