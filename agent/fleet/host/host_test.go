package host

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestRead(t *testing.T) {
	t.Parallel()
	i, err := Read(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := i.Capacity
	if i.BootID == "" || i.Hostname == "" || c.MilliCPU < 1000 || c.Memory < 64<<20 || c.Disk <= 0 || c.Pids < 1 {
		t.Errorf("%+v", i)
	}
	again, err := Read(t.TempDir())
	if err != nil || again.BootID != i.BootID {
		t.Errorf("boot %s, then %s, %v", i.BootID, again.BootID, err)
	}
	if _, err := Read("/no/such/folder"); err == nil {
		t.Error("the disk of a folder that is not there has a size")
	}
	if f := DiskFree(t.TempDir()); f <= 0 || f > 1 {
		t.Errorf("%v of the disk is free", f)
	}
	if f := DiskFree("/no/such/folder"); f != 0 {
		t.Errorf("%v of no disk is free", f)
	}
}

func TestTags(t *testing.T) {
	t.Parallel()
	got := Info{Hostname: "h", InstanceType: "m7", Capacity: ci.Resources{MilliCPU: 4000, Memory: 17<<30 - 1}}.Tags("27.1", map[string]string{"pool": "big", "hostname": "mine"})
	want := map[string]string{"os": runtime.GOOS, "arch": runtime.GOARCH, "docker": "27.1", "pool": "big", "hostname": "mine", "cpu": "4", "memory": "16Gi", "instance_type": "m7"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if _, ok := (Info{}).Tags("", nil)["docker"]; ok {
		t.Error("a host without Docker has its tag")
	}
}

func TestBoottime(t *testing.T) {
	t.Parallel()
	a, b := Boottime(), Boottime()
	if a <= 0 || b < a {
		t.Errorf("%s, then %s", a, b)
	}
}

func TestInstanceType(t *testing.T) {
	t.Parallel()
	const data = "run/cloud-init/instance-data.json"
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"nothing":    {nil, ""},
		"ec2":        {map[string]string{"sys/class/dmi/id/sys_vendor": "Amazon EC2\n", "sys/class/dmi/id/product_name": "c7g.4xlarge\n"}, "c7g.4xlarge"},
		"a PC":       {map[string]string{"sys/class/dmi/id/sys_vendor": "QEMU\n", "sys/class/dmi/id/product_name": "Standard PC\n"}, ""},
		"cloud-init": {map[string]string{data: `{"ds": {"meta_data": {"instance-type": "m5.large"}}}`}, "m5.large"},
		"gce":        {map[string]string{data: `{"ds": {"meta_data": {"machine-type": "projects/1/machineTypes/n2-standard-8"}}}`}, "n2-standard-8"},
		"odd":        {map[string]string{data: `{"ds": 5}`}, ""},
	} {
		root := t.TempDir()
		for file, text := range c.files {
			path := filepath.Join(root, file)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := instanceType(root); got != c.want {
			t.Errorf("%s: %q instead of %q", name, got, c.want)
		}
	}
}

func TestInstanceID(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ vendor, assetTag, cloudInit, want string }{
		"nothing":               {},
		"Nitro":                 {vendor: "Amazon EC2\n", assetTag: "i-0abc\n", want: "i-0abc"},
		"Xen":                   {vendor: "Xen\n", cloudInit: `{"v1": {"cloud_name": "aws", "instance_id": "i-0def"}}`, want: "i-0def"},
		"no ID in the firmware": {vendor: "Amazon EC2\n", assetTag: "Amazon EC2\n"},
		"another cloud":         {vendor: "QEMU\n", assetTag: "i-1", cloudInit: `{"v1": {"cloud_name": "openstack", "instance_id": "i-1"}}`},
	} {
		root := t.TempDir()
		err := os.CopyFS(root, fstest.MapFS{
			dmi + "/sys_vendor":      {Data: []byte(c.vendor)},
			dmi + "/board_asset_tag": {Data: []byte(c.assetTag)},
			cloudInitData:            {Data: []byte(c.cloudInit)},
		})
		if err != nil {
			t.Fatal(err)
		}
		got := Info{InstanceID: instanceID(root)}.Tags("", nil)["instance_id"]
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
