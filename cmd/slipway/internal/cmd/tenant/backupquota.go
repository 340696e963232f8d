package tenant

import (
	"context"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/spec"
)

// setBackupQuota applies --backups. It checks the other flags first, because a wrong one must change nothing.
func (l *limitFlags) setBackupQuota(ctx context.Context, env *cli.Env, tenant, size string) (*pb.SetBackupQuotaResponse, error) {
	var bytes int64
	if size != "0" {
		var err error
		if bytes, err = spec.ParseSize(size); err != nil || bytes < 1<<20 {
			return nil, cli.Usagef("cannot use --backups %q: it must look like 512Mi or 200Gi, or be 0 for the default", size)
		}
	}
	if err := l.apply(&pb.Quota{}); err != nil {
		return nil, err
	}
	if l.changed("images") {
		if _, err := l.imageBytes(); err != nil {
			return nil, err
		}
	}
	backups, err := cli.Service(env, slipwayv1connect.NewBackupServiceClient)
	if err != nil {
		return nil, err
	}
	return backups.SetBackupQuota(ctx, &pb.SetBackupQuotaRequest{Tenant: tenant, QuotaBytes: bytes})
}

// backupRows returns the quota table's row about backups, or none if the server has no backups.
func backupRows(ctx context.Context, env *cli.Env, tenant string) [][]string {
	backups, err := cli.Service(env, slipwayv1connect.NewBackupServiceClient)
	if err != nil {
		return nil
	}
	res, err := backups.ListBackups(ctx, &pb.ListBackupsRequest{Tenant: tenant, Limit: 1})
	if err != nil {
		return nil
	}
	return [][]string{{"backups", render.Size(float64(res.GetUsedBytes())), render.Size(float64(res.GetQuotaBytes()))}}
}
