package otherstores

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func minio(t testing.TB, dir string) string {
	at := addresses(t, 2)
	serve(t, dir, []string{"MINIO_ROOT_USER=" + accessKey, "MINIO_ROOT_PASSWORD=" + secretKey},
		"minio", "server", "--quiet", "--address", at[0], "--console-address", at[1], filepath.Join(dir, "data"))
	return at[0]
}

func seaweedfs(t testing.TB, dir string) string {
	at := addresses(t, 8)
	keys := write(t, filepath.Join(dir, "keys.json"),
		`{"identities": [{"name": "slipway", "actions": ["Admin"], "credentials": [{"accessKey": %q, "secretKey": %q}]}]}`, accessKey, secretKey)
	args := []string{
		"server", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=" + dir, "-volume.max=20", "-master.volumeSizeLimitMB=64",
		"-filer", "-s3", "-s3.config=" + keys, "-s3.port.iceberg=0",
	}
	for i, part := range []string{"s3.port", "master.port", "volume.port", "filer.port", "s3.port.grpc", "master.port.grpc", "volume.port.grpc", "filer.port.grpc"} {
		_, port, _ := net.SplitHostPort(at[i])
		args = append(args, fmt.Sprintf("-%s=%s", part, port))
	}
	serve(t, dir, nil, "weed", args...)
	return at[0]
}

const garageConfig = `metadata_dir = "%[1]s/meta"
data_dir = "%[1]s/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = %[2]q
rpc_public_addr = %[2]q
rpc_secret = %[3]q
[s3_api]
s3_region = "garage"
api_bind_addr = %[4]q
`

func garage(t testing.TB, dir string) string {
	at := addresses(t, 2)
	config := write(t, filepath.Join(dir, "garage.toml"), garageConfig, dir, at[0], secretKey, at[1])
	serve(t, dir, nil, "garage", "-c", config, "server")
	run := func(args ...string) error {
		out, err := exec.CommandContext(t.Context(), "garage", append([]string{"-c", config}, args...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("garage %s: %w\n%s", strings.Join(args, " "), err, out)
		}
		return nil
	}
	until(t, "garage has a layout", func() error {
		id, err := exec.CommandContext(t.Context(), "garage", "-c", config, "node", "id", "-q").Output()
		if err != nil {
			return err
		}
		node, _, _ := strings.Cut(string(id), "@")
		return run("layout", "assign", "-z", "here", "-c", "1G", node)
	})
	for _, args := range [][]string{
		{"layout", "apply", "--version", "1"},
		{"key", "import", "--yes", "-n", "slipway", accessKey, secretKey},
		{"key", "allow", "--create-bucket", "slipway"},
	} {
		if err := run(args...); err != nil {
			t.Fatal(err)
		}
	}
	return at[1]
}
