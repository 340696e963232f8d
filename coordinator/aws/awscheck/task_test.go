package awscheck

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFailureNamesTheMissingAction(t *testing.T) {
	for name, c := range map[string]struct {
		err        error
		action, do string
	}{
		"a denial without an explanation": {
			ci.Errorf(ci.Forbidden, "AccessDenied: Access Denied"),
			"cloudformation:CreateStack", "allow cloudformation:CreateStack on probe for the coordinators",
		},
		"a denial of CloudFormation's role in a stack event": {
			ci.Errorf(ci.Invalid, `CloudFormation reports ROLLBACK_COMPLETE: Queue: Resource handler returned message: "User: arn:aws:sts::1:assumed-role/stacks/x `+
				`is not authorized to perform: sqs:createqueue on resource: arn:aws:sqs:eu-west-1:1:slipway-svc-doctor-x-sqs-Queue because no identity-based policy allows the action"`),
			"sqs:createqueue", "allow sqs:createqueue on arn:aws:sqs:eu-west-1:1:slipway-svc-* for arn:aws:sts::1:assumed-role/stacks/x",
		},
		"a service control policy": {
			ci.Errorf(ci.Forbidden, `User: u is not authorized to perform: s3:CreateBucket on resource: "arn:aws:s3:::b" with an explicit deny in a service control policy`),
			"s3:CreateBucket", "change the policy that the error names, which denies s3:CreateBucket on arn:aws:s3:::b",
		},
		"an outage": {ci.Errorf(ci.Unavailable, "connection refused"), "cloudformation:CreateStack", "AWS did not report a missing permission"},
	} {
		t.Run(name, func(t *testing.T) {
			k := &task{identity: coordinators}
			k.require("cloudformation:CreateStack", "probe", func() error { return c.err })
			k.try("cloudformation:UpdateStack", "probe", func() error {
				t.Error("a call was made after the one that it depends on had failed")
				return nil
			})
			got := k.results()
			if got[0].State != Fail || got[0].Action != c.action || !strings.HasPrefix(got[0].Do, c.do) || got[1].State != Untried {
				t.Errorf("got %+v", got)
			}
		})
	}
}
