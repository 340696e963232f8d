//go:build e2e && hosts

package installs

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EAWSModuleUpgrade applies the module of a release to moto, and then the current one to the same state.
//
//test:suite aws-module
//test:once
func TestE2EAWSModuleUpgrade(t *testing.T) {
	for _, release := range []string{"ccff5bdd", "718252d1"} {
		t.Run(release, func(t *testing.T) { upgradeModule(t, release) })
	}
}

func upgradeModule(t *testing.T, release string) {
	m := startMoto(t)
	dir := t.TempDir()
	sh(t, fmt.Sprintf("mkdir %[2]s/module; git archive %[1]s:deploy/terraform/aws | tar -x -C %[2]s/module", release, dir))
	sh(t, "cp cmd/slipway/e2e/installs/testdata/aws/released.tf "+dir)
	tf := newTerraform(t, m, dir, map[string]any{"certificate_arn": m.requestCertificate(t)})
	tf.apply()
	before := tf.resources()
	setDefaultThroughput(t, m, tf, before)

	sh(t, fmt.Sprintf("rm -r %[1]s/module; cp -r deploy/terraform/aws %[1]s/module", dir))
	tf.init()
	// moto forgets some attributes, so a refresh would report changes with either module.
	actions := tf.plan("-refresh=false")
	kept := 0
	for address, planned := range actions {
		if slices.Contains(planned, "delete") {
			t.Errorf("%s: the plan has %v", address, planned)
		}
		if strings.Contains(address, "aws_instance.") && planned[0] != "no-op" {
			t.Errorf("%s: the plan has %v, which can stop a coordinator", address, planned)
		}
		if before[address] != nil {
			kept++
		}
	}
	if kept < 50 {
		t.Fatalf("the plan knows only %d resources of the release", kept)
	}
	tf.run("apply", "plan")
	t.Logf("kept %d resources, and added %d", kept, len(actions)-kept)
}

// setDefaultThroughput gives the coordinators' volumes the throughput that AWS reports for gp3, and moto does not.
// The provider repeats it in each update of a volume, which is otherwise empty and refused.
func setDefaultThroughput(t *testing.T, m *moto, tf *terraform, state map[string]map[string]any) {
	t.Helper()
	const volumes = "module.slipway.aws_ebs_volume.coordinator"
	for i := range 3 {
		volume := state[fmt.Sprintf("%s[%d]", volumes, i)]["id"]
		_, err := m.call(t, "ec2", "", fmt.Sprint("Action=ModifyVolume&Version=2016-11-15&Throughput=125&VolumeId=", volume))
		if err != nil {
			t.Fatal(err)
		}
	}
	tf.run("apply", "-auto-approve", "-refresh-only", "-target="+volumes)
}

// TestE2EAWSModuleHosts applies the guide's example to two accounts of moto, and runs the user data that it
// renders for a coordinator, a service host and a build host in one virtual machine.
//
//test:suite aws-module
//test:once
func TestE2EAWSModuleHosts(t *testing.T) {
	needs.Root(t)
	files := t.TempDir()
	sh(t, "make packages TRIMPATH= KINDS=deb TO="+files)
	sh(t, fmt.Sprintf("mv %[1]s/*.deb %[1]s/slipway.deb", files))
	m := startMoto(t)
	tf := applyExample(t, m, filepath.Join(files, "slipway.deb"))
	state := tf.resources()
	attribute := func(address, name string) string {
		value, _ := state[address][name].(string)
		if value == "" {
			t.Fatalf("%s has no %s", address, name)
		}
		return value
	}
	for address, account := range map[string]string{
		"module.prod.aws_iam_role.host":          prodAccount,
		"module.prod.aws_security_group.hosts":   prodAccount,
		`module.prod.aws_lb.services["auto"]`:    prodAccount,
		"module.prod.aws_iam_role.join":          devAccount,
		`module.beta.aws_lb.services["acm"]`:     devAccount,
		`module.slipway.aws_lb.api[0]`:           devAccount,
		`module.builds.aws_security_group.hosts`: prodAccount,
	} {
		if !strings.Contains(attribute(address, "arn"), account) {
			t.Errorf("%s is not in account %s", address, account)
		}
	}

	inputs := t.TempDir()
	sh(t, "bin/packages/slipway cluster init --secret "+filepath.Join(inputs, "cluster.secret"))
	bucket := attribute("module.slipway.aws_s3_bucket.logs", "bucket")
	names := []string{"sts.amazonaws.com"}
	for _, service := range []string{"s3", bucket + ".s3", "amazon-ssm-" + awsRegion + ".s3", "sts", "ssm", "monitoring", "autoscaling"} {
		names = append(names, service+"."+awsRegion+".amazonaws.com")
	}
	coordinatorRole := attribute(`module.slipway.aws_iam_role.host["coordinator"]`, "arn")
	coordinatorKey := m.accessKey(t, coordinatorRole)
	front, certificate := serveTLS(t, m.withSessionPolicies(t, tf.run("state", "pull"), coordinatorKey, coordinatorRole), names)
	buildHost, err := base64.StdEncoding.DecodeString(attribute("module.builds.aws_launch_template.build_host[0]", "user_data"))
	if err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string]string{
		"aws.pem":                string(certificate),
		"names":                  strings.Join(names, " "),
		"bucket":                 bucket,
		"coordinator.address":    attribute("module.slipway.aws_network_interface.coordinator[0]", "private_ip"),
		"coordinator.user-data":  attribute("module.slipway.aws_instance.coordinator[0]", "user_data"),
		"coordinator.key":        coordinatorKey,
		"service-host.user-data": attribute(`module.prod.aws_instance.service_host["a"]`, "user_data"),
		"service-host.key":       m.accessKey(t, attribute("module.prod.aws_iam_role.host", "arn")),
		"build-host.user-data":   string(buildHost),
		"build-host.key":         m.accessKey(t, attribute("module.builds.aws_iam_role.host", "arn")),
	} {
		writeFile(t, inputs, name, content)
	}

	g := startGuest(t, "aws", slices.Concat(
		emptyVolume(t, attribute("module.slipway.aws_ebs_volume.coordinator[0]", "id")),
		emptyVolume(t, attribute(`module.prod.aws_ebs_volume.service_host["a"]`, "id")),
	)...)
	defer g.finish(t)
	g.pipe(t, "tar -c -C cmd/slipway/e2e/installs/testdata guest aws", "tar -x")
	g.pipe(t, "tar -c -C "+inputs+" .", "tar -x -C aws")
	g.forwardHTTPS(t, front)
	began := time.Now()
	for _, check := range []string{"setup", "coordinator", "restore", "service-host", "replace", "reboot", "build-host"} {
		if check == "reboot" {
			g.reboot(t)
			g.forwardHTTPS(t, front)
		}
		g.must(t, "bash aws/"+check+".sh")
		t.Logf("%s passed, %s after the boot", check, time.Since(began).Round(time.Second))
	}
}

// applyExample applies examples/two-accounts with a mirror and a pool of build hosts.
func applyExample(t *testing.T, m *moto, deb string) *terraform {
	t.Helper()
	dir := t.TempDir()
	example := filepath.Join(dir, "examples/two-accounts")
	sh(t, "cp -r deploy/terraform/aws/. "+dir)
	sh(t, "cp cmd/slipway/e2e/installs/testdata/aws/{builds,mirror_override}.tf "+example)
	tf := newTerraform(t, m, example, map[string]any{
		"region": awsRegion, "package": deb, "domain": "example.com", "certificate_arn": m.requestCertificate(t), "client_cidrs": []string{"192.0.2.0/24"},
	})
	tf.apply()
	return tf
}

// emptyVolume returns QEMU's arguments for a disk whose serial number is that of an EBS volume.
func emptyVolume(t *testing.T, id string) []string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir, id, "")
	file := filepath.Join(dir, id)
	err := os.Truncate(file, 20<<30)
	if err != nil {
		t.Fatal(err)
	}
	return []string{
		"-drive", "format=raw,if=none,cache=unsafe,id=" + id + ",file=" + file,
		"-device", "virtio-blk-pci,drive=" + id + ",serial=" + strings.ReplaceAll(id, "-", ""),
	}
}

// forwardHTTPS connects port 443 of the guest's loopback to an address of this machine, until the guest reboots.
func (g *guest) forwardHTTPS(t *testing.T, address string) {
	t.Helper()
	background(t, exec.Command("ssh", append([]string{"-N", "-R", "127.0.0.1:443:" + address}, g.ssh...)...))
	g.must(t, "until ss -ltnH sport = 443 | grep -q .; do sleep 1; done")
}
