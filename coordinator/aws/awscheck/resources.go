package awscheck

import (
	"context"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/slipway-ci/slipway/coordinator/aws/awsaccess"
	"github.com/slipway-ci/slipway/coordinator/aws/stacks"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// fields is the body of a request.
type fields = map[string]any

// tryUsing calls each action of a type's policy with the session that a service would get.
func (c *Checker) tryUsing(ctx context.Context, t *task, s site, probe stacks.Probe, outputs map[string]string) {
	if len(probe.Initial.Policy) == 0 {
		return
	}
	var grants []service.Grant
	if t.blocker == "" {
		var err error
		grants, err = probe.Grants(outputs)
		if err != nil {
			t.require("cloudformation:DescribeStacks", "the stack's outputs", func() error { return err })
		}
	}
	cfg := c.cfg.AWS.ConfigWith(c.actAsService(ctx, t, s, nil, grants), c.regionOf(s))
	switch probe.Kind {
	case "sqs":
		tryQueue(ctx, t, cfg, outputs)
	case "dynamodb":
		tryTable(ctx, t, cfg, outputs)
	}
}

func tryQueue(ctx context.Context, t *task, cfg aws.Config, outputs map[string]string) {
	arn, url := outputs["Arn"], outputs["Url"]
	call := func(operation string, in fields) func() error {
		return func() error { return awsaccess.SQS.Call(ctx, cfg, operation, in, nil) }
	}
	t.try("sqs:GetQueueUrl", arn, call("GetQueueUrl", fields{"QueueName": outputs["Name"]}))
	t.try("sqs:GetQueueAttributes", arn, call("GetQueueAttributes", fields{"QueueUrl": url, "AttributeNames": []string{"QueueArn"}}))
	t.require("sqs:SendMessage", arn, call("SendMessage", fields{"QueueUrl": url, "MessageBody": probeName}))
	receipt := ""
	t.require("sqs:ReceiveMessage", arn, func() error {
		var out struct {
			Messages []struct{ ReceiptHandle string }
		}
		err := awsaccess.SQS.Call(ctx, cfg, "ReceiveMessage", fields{"QueueUrl": url, "WaitTimeSeconds": 5}, &out)
		if err != nil {
			return err
		}
		if len(out.Messages) == 0 {
			return ci.Errorf(ci.Unavailable, "the queue did not return the message that was sent")
		}
		receipt = out.Messages[0].ReceiptHandle
		return nil
	})
	t.try("sqs:ChangeMessageVisibility", arn, call("ChangeMessageVisibility", fields{"QueueUrl": url, "ReceiptHandle": receipt, "VisibilityTimeout": 60}))
	t.try("sqs:DeleteMessage", arn, call("DeleteMessage", fields{"QueueUrl": url, "ReceiptHandle": receipt}))
}

func tryTable(ctx context.Context, t *task, cfg aws.Config, outputs map[string]string) {
	table := outputs["Name"]
	value := fields{"S": probeName}
	key := fields{"id": value}
	absent := fields{"TableName": table, "Key": key, "ConditionExpression": "attribute_not_exists(absent)"}
	for _, step := range []struct {
		action, operation string
		in                fields
	}{
		{"DescribeTable", "DescribeTable", fields{"TableName": table}},
		{"PutItem", "PutItem", fields{"TableName": table, "Item": key}},
		{"GetItem", "GetItem", fields{"TableName": table, "Key": key}},
		{"UpdateItem", "UpdateItem", fields{"TableName": table, "Key": key, "UpdateExpression": "SET note = :v", "ExpressionAttributeValues": fields{":v": value}}},
		{"Query", "Query", fields{"TableName": table, "KeyConditionExpression": "id = :v", "ExpressionAttributeValues": fields{":v": value}}},
		{"Scan", "Scan", fields{"TableName": table}},
		{"BatchGetItem", "BatchGetItem", fields{"RequestItems": fields{table: fields{"Keys": []fields{key}}}}},
		{"BatchWriteItem", "BatchWriteItem", fields{"RequestItems": fields{table: []fields{{"PutRequest": fields{"Item": key}}}}}},
		{"ConditionCheckItem", "TransactWriteItems", fields{"TransactItems": []fields{{"ConditionCheck": absent}}}},
		{"DeleteItem", "DeleteItem", fields{"TableName": table, "Key": key}},
	} {
		t.try("dynamodb:"+step.action, outputs["Arn"], func() error { return awsaccess.DynamoDB.Call(ctx, cfg, step.operation, step.in, nil) })
	}
}
