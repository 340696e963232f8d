//go:build e2e && hosts

package installs

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// durable matches the resources that hold data, or whose replacement stops a coordinator or a service host.
var durable = regexp.MustCompile(`\.(aws_(instance|ebs_volume|volume_attachment|network_interface|s3_bucket)\.|aws_security_group\.coordinators)`)

// disruptions returns the durable resources that a plan deletes, and the instances that it changes.
func disruptions(actions map[string][]string) []string {
	var found []string
	for address, planned := range actions {
		deleted := durable.MatchString(address) && slices.Contains(planned, "delete")
		stopped := strings.Contains(address, ".aws_instance.") && planned[0] == "update"
		if deleted || stopped {
			_, resource, _ := strings.Cut(address, ".aws_")
			found = append(found, resource)
		}
	}
	slices.Sort(found)
	return found
}

// TestE2EAWSModuleEdits plans edits of a running cluster. Each is refused, or disrupts only the host that it names.
//
//test:suite aws-module
//test:once
func TestE2EAWSModuleEdits(t *testing.T) {
	m := startMoto(t)
	dir := t.TempDir()
	sh(t, fmt.Sprintf("cp -r deploy/terraform/aws %[1]s/module; cp cmd/slipway/e2e/installs/testdata/aws/edits.tf %[1]s", dir))
	applied := newTerraform(t, m, dir, map[string]any{})
	applied.apply()

	const (
		newTag       = "-var=team=b"
		replaceFirst = "-replace=module.slipway.aws_instance.coordinator[0]"
	)
	first := []string{"instance.coordinator[0]", "volume_attachment.coordinator[0]"}
	for _, c := range []struct {
		name    string
		flags   []string
		refusal string
		want    []string
	}{
		{name: "unknown data sources", flags: []string{newTag}},
		{name: "unknown subnets and VPC", flags: []string{newTag, "-var=lookup=true"}},
		{name: "size of all coordinators", flags: []string{"-var=coordinator_type=t3.large"}, refusal: "one entry of coordinator_types"},
		{name: "architecture of all coordinators", flags: []string{newTag, "-var=coordinator_type=t4g.small"}, refusal: "one entry of coordinator_types"},
		{name: "type of one coordinator", flags: []string{`-var=coordinator_types=["t4g.small",null,null]`, replaceFirst}, want: first},
		{name: "order of the subnets", flags: []string{newTag, "-var=subnets=[2,1,0]"}, refusal: "must remain subnet_ids[0]"},
		{
			name:  "subnet of one coordinator",
			flags: []string{"-var=subnets=[3,1,2]", "-replace=module.slipway.aws_network_interface.coordinator[0]"},
			want:  []string{first[0], "network_interface.coordinator[0]", first[1]},
		},
		{name: "name", flags: []string{newTag, "-var=name=ci"}, refusal: "name must remain slipway"},
		{name: "region", flags: []string{"-var=region=eu-west-1"}, refusal: "region must remain " + awsRegion},
		{name: "name of a service host", flags: []string{newTag, "-var=host=b"}, refusal: "Instance cannot be destroyed"},
		{name: "size of a service host", flags: []string{"-var=host_type=m6i.xlarge"}, want: []string{`instance.service_host["a"]`}},
		{name: "architecture of a service host", flags: []string{newTag, "-var=host_type=m7g.large"}, refusal: "has images and data for amd64"},
	} {
		t.Run(c.name, func(t *testing.T) {
			tf := &terraform{t: t, dir: dir, env: applied.env}
			// moto forgets some attributes, so a refresh would report changes without an edit.
			flags := append([]string{"-refresh=false"}, c.flags...)
			if c.refusal != "" {
				tf.refuses(c.refusal, flags...)
				return
			}
			got := disruptions(tf.plan(flags...))
			if !slices.Equal(got, c.want) {
				t.Errorf("the plan disrupts %v, want %v", got, c.want)
			}
		})
	}

	// A host of an earlier release has no record of its architecture.
	applied.run("state", "rm", "module.prod.terraform_data.volume_arch")
	applied.refuses("has images and data for amd64", "-refresh=false", "-var=host_type=m7g.large")
}
