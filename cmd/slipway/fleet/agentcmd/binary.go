package agentcmd

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// uploadBinary puts a file where UpgradeAgents finds it, and returns its checksum.
func uploadBinary(ctx context.Context, env *cli.Env, cl *slipway.Client, path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	hash := sha256.New()
	length, err := io.Copy(hash, file)
	if err != nil {
		return "", err
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	res, err := cl.Runs().CreateUpload(ctx, &pb.CreateUploadRequest{Sha256: sum, Size: float64(length), Tenant: string(ci.DefaultTenant)})
	if err != nil || res.GetExists() {
		return sum, err
	}
	return sum, cli.PutFile(ctx, env.StoreClient(), res.GetUrl(), file, length, "the binary")
}
