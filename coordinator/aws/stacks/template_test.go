package stacks

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/service"
)

func TestShippedTemplatesAreAccepted(t *testing.T) {
	for name, fixed := range map[string]map[string]string{"sqs": nil, "dynamodb": nil, "rds-postgres": {"SubnetGroup": "a", "SecurityGroup": "b"}} {
		text, err := shipped(name)
		if err != nil {
			t.Fatal(err)
		}
		kind, err := Parse(text, fixed)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if err := kind.CheckParams(nil); err != nil || len(kind.Params) == 0 || len(kind.Policy) == 0 {
			t.Errorf("%s has %d parameters and %d statements: %v", name, len(kind.Params), len(kind.Policy), err)
		}
	}
}

const open = `Metadata:
  Slipway: { Parameters: [Text, Choice, Count], Policy: [{ Action: sqs:SendMessage, Resource: "${Arn}" }] }
Parameters:
  Text: { Type: String, Default: a }
  Choice: { Type: String, Default: a, AllowedValues: [a, b] }
  Count: { Type: Number, Default: 1, MinValue: 1, MaxValue: 10 }
`

func template(resource, arn string) string {
	return open + "Resources:\n  R: " + resource + "\nOutputs:\n  Arn: { Value: " + arn + " }\n"
}

var templateCases = []struct{ text, problem string }{
	{template(`{ Type: AWS::SQS::Queue, Properties: { QueueName: !Sub "${AWS::StackName}-${Text}" } }`, "!GetAtt R.Arn"), ""},
	{template(`{ Type: AWS::SQS::Queue, Properties: { QueueName: !Ref Text } }`, "!GetAtt R.Arn"), "used in QueueName"},
	{template(`{ Type: AWS::SNS::Subscription, Properties: { Endpoint: !Ref Text } }`, "a"), "used in Endpoint"},
	{template(`{ Type: AWS::IAM::Role, Properties: { Path: !Ref Choice, MaxSessionDuration: !Ref Count } }`, "!GetAtt R.Arn"), ""},
	{`{"Resources": {"R": {"Type": "AWS::SQS::Queue"}}}`, ""},
	{template(`{ Type: AWS::IAM::Role, Properties: { Path: !Ref Text } }`, "a"), "line 8, column 50: tenants can set parameter Text"},
	{template(`{ Type: AWS::SQS::QueuePolicy, Properties: { Queues: [{ Ref: Text }] } }`, "a"), "AWS::SQS::QueuePolicy"},
	{template(`{ Type: AWS::Lambda::Function, Properties: { Role: { "Fn::Sub": "${Text}" } } }`, "a"), "used in Role"},
	{template(`{ Type: AWS::RDS::DBInstance, Properties: { DBSnapshotIdentifier: !Ref Text } }`, "a"), "used in DBSnapshotIdentifier"},
	{template(`{ Type: AWS::SQS::Queue, Properties: { QueueName: !Sub "{{resolve:ssm:${Text}}}" } }`, "a"), "a lookup"},
	{template(`{ Type: AWS::SQS::Queue, Properties: { QueueName: !Join ["", ["{{resolve:ssm:", !Ref Text, "}}"]] } }`, "a"), "a lookup"},
	{template(`{ Type: AWS::SQS::Queue, Properties: { QueueName: { "Fn::ImportValue": !Ref Text } } }`, "a"), "Fn::ImportValue"},
	{template(`{ Type: AWS::SQS::Queue }`, `!Sub ["${X}", { X: !Ref Text }]`), "output Arn, which the policy uses"},
	{template(`{ Type: AWS::SQS::Queue }`, "a") + "Transform: AWS::Serverless-2016-10-31\n", "transforms"},
	{template(`&r { Type: AWS::SQS::Queue }`, "*r"), "aliases"},
	{strings.Replace(template(`{}`, "a"), "Type: String, Default: a }", `Type: "AWS::SSM::Parameter::Value<String>" }`, 1), "String or Number"},
	{strings.Replace(template(`{}`, "a"), `"${Arn}"`, `"*"`, 1), "must start with an output"},
	{strings.Replace(template(`{}`, "a"), "Action:", "Effect: Deny, Action:", 1), "unknown key Effect"},
	{strings.Replace(template(`{}`, "a"), "[Text,", "[Txt,", 1), "no parameter Txt"},
	{"Parameters: { Vpc: { Type: String } }\nResources: {}", "--set Vpc=VALUE"},
	{"service: api", "no Resources"},
	{"Resources: [", "cannot read"},
}

func TestParseRefusesTemplatesThatTenantsCouldWiden(t *testing.T) {
	for _, c := range templateCases {
		if _, err := Parse(c.text, nil); (err == nil) != (c.problem == "") || err != nil && !strings.Contains(err.Error(), c.problem) {
			t.Errorf("got %v, want %q for\n%s", err, c.problem, c.text)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, c := range templateCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		kind, err := Parse(text, nil)
		if err != nil {
			return
		}
		outputs := map[string]string{}
		for _, name := range kind.Outputs {
			outputs[name] = "arn:x"
		}
		if grants, err := resolvePolicy(kind.Policy, outputs); err != nil || len(grants) != len(kind.Policy) {
			t.Errorf("%d of %d statements: %v", len(grants), len(kind.Policy), err)
		}
	})
}

func TestParametersStayData(t *testing.T) {
	kind, err := Parse(template(`{}`, "a"), map[string]string{"Choice": "b"})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range [][3]string{
		{"Text", `a", "Effect": "Allow`, ""},
		{"Text", "{{resolve:secretsmanager:db}}", "braces"},
		{"Choice", "a", "does not let you set Choice"},
		{"Count", "11", "at most 10"},
		{"Count", "NaN", "must be a number"},
	} {
		if err := kind.CheckParams(map[string]string{c[0]: c[1]}); (err == nil) != (c[2] == "") || err != nil && !strings.Contains(err.Error(), c[2]) {
			t.Errorf("%s=%s: got %v, want %q", c[0], c[1], err, c[2])
		}
	}
	if _, err := resolvePolicy(kind.Policy, map[string]string{"Arn": "arn:aws:sqs:eu-west-1:1:*"}); err == nil {
		t.Error("an output with a wildcard is granted")
	}
	if got := service.OutputVariable("user-events", "DeadLetterURLPrefix"); got != "USER_EVENTS_DEAD_LETTER_URL_PREFIX" {
		t.Errorf("the variable is %s", got)
	}
}
