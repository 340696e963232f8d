//go:build e2e

package e2e

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

const (
	awsModule   = "../../../deploy/terraform/aws"
	rolesFile   = "testdata/aws/roles.json"
	storeBucket = "fleet"
)

// roleFiles are the files of the cluster's module that define the roles of the test.
var roleFiles = []string{"access.tf", "ecr.tf", "environments.tf", "services.tf", "stacks.tf"}

// recordedRoles is the part of Terraform's state that the test uses.
type recordedRoles struct {
	// Source is the hash of the files that were applied.
	Source  string
	Outputs struct {
		Cluster struct{ Value json.RawMessage }
	}
	Resources []recordedResource
}

type recordedResource struct {
	Module, Type, Name string
	Instances          []struct {
		Attributes struct {
			ARN, Name, Role, Policy string `json:",omitempty"`
			Trust                   string `json:"assume_role_policy,omitempty"`
		}
	}
}

// loadRoles returns the recorded state, and sets the ARNs of w. With SLIPWAY_GOLDEN, it records the state first.
func (w *awsWorld) loadRoles() []byte {
	source := sha256.New()
	for _, file := range slices.Concat(roleFiles, []string{"account/main.tf", "account/permissions/main.tf"}) {
		source.Write(w.read(filepath.Join(awsModule, file)))
	}
	source.Write(w.read("testdata/aws/main.tf"))
	hash := hex.EncodeToString(source.Sum(nil))
	if os.Getenv("SLIPWAY_GOLDEN") != "" {
		w.recordRoles(hash)
	}
	state := w.read(rolesFile)
	var recorded recordedRoles
	w.check(json.Unmarshal(state, &recorded))
	if recorded.Source != hash {
		w.t.Fatalf("the Terraform files have changed since %s was recorded; run SLIPWAY_GOLDEN=1 make e2e RUN=AWSAccounts", rolesFile)
	}
	w.check(json.Unmarshal(recorded.Outputs.Cluster.Value, w))
	return state
}

func (w *awsWorld) read(path string) []byte {
	data, err := os.ReadFile(path)
	w.check(err)
	return data
}

// recordRoles applies the inline policies in roleFiles, and what they depend on, to moto.
func (w *awsWorld) recordRoles(hash string) {
	terraform := needs.Cached(w.t, "terraform/bin/terraform", ".ci/checks/terraform")
	dir := w.t.TempDir()
	w.check(os.CopyFS(dir, os.DirFS("testdata/aws")))
	w.check(os.CopyFS(filepath.Join(dir, "aws"), os.DirFS(awsModule)))
	// Fixed names make the recording reproducible.
	fixNames := strings.NewReplacer("name_prefix", "name", "aws_s3_bucket.logs.arn", `"arn:aws:s3:::`+storeBucket+`"`, "values(local.packages)", `["package"]`)
	policies := regexp.MustCompile(`resource "aws_iam_role_policy" "(\w+)"`)
	apply := []string{"apply", "-auto-approve", "-var=endpoint=" + motoURL, "-target=module.prod", "-target=aws_iam_role.reports"}
	for _, file := range roleFiles {
		path := filepath.Join(dir, "aws", file)
		text := fixNames.Replace(string(w.read(path)))
		w.check(os.WriteFile(path, []byte(text), 0o644))
		for _, match := range policies.FindAllStringSubmatch(text, -1) {
			apply = append(apply, "-target=module.cluster.aws_iam_role_policy."+match[1])
		}
	}
	for _, args := range [][]string{{"init", "-plugin-dir=" + filepath.Join(terraform, "../../plugins")}, apply} {
		cmd := exec.Command(terraform, append(args, "-no-color", "-input=false")...)
		cmd.Dir = dir
		cmd.Env = []string{"HOME=" + dir, "PATH=" + os.Getenv("PATH"), "CHECKPOINT_DISABLE=1", "AWS_ENDPOINT_URL=" + motoURL, noMetadata}
		var problems strings.Builder
		cmd.Stderr = &problems
		err := cmd.Run()
		if err != nil {
			w.t.Fatalf("terraform %s: %v\n%s", args[0], err, &problems)
		}
	}
	recorded := recordedRoles{Source: hash}
	w.check(json.Unmarshal(w.read(filepath.Join(dir, "terraform.tfstate")), &recorded))
	recorded.Resources = slices.DeleteFunc(recorded.Resources, func(r recordedResource) bool { return !strings.HasPrefix(r.Type, "aws_iam_role") })
	data, err := json.MarshalIndent(recorded, "", "  ")
	w.check(err)
	w.check(os.WriteFile(rolesFile, append(data, '\n'), 0o644))
}
