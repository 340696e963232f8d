package cloud

import (
	"encoding/json"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// allTenants is the scope of a shared pool. Tenant names cannot contain the wildcard.
const allTenants ci.TenantID = "*"

type statement struct {
	Effect    string
	Action    []string
	Resource  []string
	Condition map[string]map[string][]string `json:",omitempty"`
}

// agentPolicy returns the session policy of agents that serve a tenant. It allows only
// the keys that agents use, so everything else in the bucket is denied, including data
// that operators put there. Its size does not depend on the number of tenants.
func agentPolicy(role, root string, tenant ci.TenantID, onAWS bool) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(root, logpath.Scheme), "/")
	bucket := "arn:" + partition(role) + ":s3:::" + name
	// An attempt's keys are two levels below its run. The archived run record, which
	// coordinators trust, is directly below it and does not match.
	attempts, caches := logpath.Runs(root, tenant)+"*/*/*", logpath.Caches(root, tenant)+"*"
	owner := tenant
	if tenant == allTenants {
		owner = ""
	}
	statements := []statement{
		{Effect: "Allow", Action: []string{"s3:GetObject"}, Resource: []string{bucket + "/" + logpath.Source(root, tenant, "*")}},
		{
			Effect:   "Allow",
			Action:   []string{"s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload", "s3:ListMultipartUploadParts"},
			Resource: []string{bucket + "/" + attempts, bucket + "/" + caches, bucket + "/" + logpath.ProbeRoot(root, owner) + "/doctor/*"},
		},
		{
			Effect: "Allow", Action: []string{"s3:ListBucket"}, Resource: []string{bucket},
			Condition: map[string]map[string][]string{"StringLike": {"s3:prefix": {attempts, caches}}},
		},
	}
	if onAWS {
		// A session has only what both the role and this policy allow, and SSE-KMS needs these.
		statements = append(statements, statement{
			Effect: "Allow", Action: []string{"kms:Decrypt", "kms:GenerateDataKey"}, Resource: []string{"*"},
			Condition: map[string]map[string][]string{"StringLike": {"kms:ViaService": {"s3.*"}}},
		})
	}
	policy, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements}) // plain data
	return string(policy)
}

// partition returns the partition of an ARN, such as aws or aws-cn.
func partition(arn string) string {
	name, _, _ := strings.Cut(strings.TrimPrefix(arn, "arn:"), ":")
	return name
}
