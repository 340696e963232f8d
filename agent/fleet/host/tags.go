package host

import (
	"encoding/json"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

const (
	dmi           = "sys/class/dmi/id"
	cloudInitData = "run/cloud-init/instance-data.json"
)

// Tags returns the tags that every agent has, below those that its
// configuration gives it. Docker is the engine's version, empty without one.
func (i Info) Tags(docker string, configured map[string]string) map[string]string {
	tags := map[string]string{
		"os": runtime.GOOS, "arch": runtime.GOARCH, "hostname": i.Hostname,
		"cpu": strconv.FormatInt(i.Capacity.MilliCPU/1000, 10), "memory": strconv.FormatInt(i.Capacity.Memory>>30, 10) + "Gi",
	}
	if docker != "" {
		tags["docker"] = docker
	}
	if i.InstanceType != "" {
		tags["instance_type"] = i.InstanceType
	}
	if i.InstanceID != "" {
		tags["instance_id"] = i.InstanceID
	}
	maps.Copy(tags, configured)
	return tags
}

// OnEC2 reports whether this host is an instance of EC2.
func OnEC2() bool {
	vendor, err := os.ReadFile("/sys/class/dmi/id/sys_vendor")
	return err == nil && strings.TrimSpace(string(vendor)) == "Amazon EC2"
}

// instanceType is what a cloud calls this kind of machine, as far as files tell
// it; "" where none does. Root is / outside of tests. Nothing is asked over the
// network: an address that some clouds answer at hangs elsewhere.
func instanceType(root string) string {
	if readText(root, dmi+"/sys_vendor") == "Amazon EC2" {
		return readText(root, dmi+"/product_name")
	}
	// What cloud-init has found out at boot.
	var found struct {
		DS struct {
			Meta struct {
				EC2 string `json:"instance-type"`
				GCE string `json:"machine-type"`
			} `json:"meta_data"`
		} `json:"ds"`
	}
	if json.Unmarshal([]byte(readText(root, cloudInitData)), &found) != nil {
		return ""
	}
	if m := found.DS.Meta; m.EC2 != "" {
		return m.EC2
	} else if m.GCE != "" {
		return path.Base(m.GCE)
	}
	return ""
}

// instanceID returns the ID of an EC2 instance, or "". Like instanceType, it reads only files.
func instanceID(root string) string {
	tag := readText(root, dmi+"/board_asset_tag")
	if readText(root, dmi+"/sys_vendor") == "Amazon EC2" && strings.HasPrefix(tag, "i-") {
		return tag
	}
	// The firmware of Xen instances does not have it.
	var found struct {
		V1 struct {
			Cloud    string `json:"cloud_name"`
			Instance string `json:"instance_id"`
		} `json:"v1"`
	}
	err := json.Unmarshal([]byte(readText(root, cloudInitData)), &found)
	if err != nil || found.V1.Cloud != "aws" {
		return ""
	}
	return found.V1.Instance
}

// readText returns "" for a file that is missing or unreadable.
func readText(root, name string) string {
	raw, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(raw))
}
