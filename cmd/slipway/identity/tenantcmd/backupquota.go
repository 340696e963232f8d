package tenantcmd

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// dataQuotas holds --backups and --retained.
type dataQuotas struct{ backups, retained string }

// requests returns a request for each of those flags that is set.
func (q *dataQuotas) requests(l *limitFlags, tenant string) (list []*pb.SetBackupQuotaRequest, err error) {
	for _, flag := range []struct{ name, size string }{{"retained", q.retained}, {"backups", q.backups}} {
		if !l.changed(flag.name) {
			continue
		}
		req := &pb.SetBackupQuotaRequest{Tenant: tenant, Retained: flag.name == "retained"}
		if flag.size != "0" {
			req.QuotaBytes, err = spec.ParseSize(flag.size)
			if err != nil || req.GetQuotaBytes() < 1<<20 {
				return nil, cli.Usagef("cannot use --%s %q: it must look like 512Mi or 200Gi, or be 0 for the default", flag.name, flag.size)
			}
		}
		list = append(list, req)
	}
	return list, nil
}

// setDataQuotas returns the last response and a summary. It checks the other flags first, because a wrong one must change nothing.
func (l *limitFlags) setDataQuotas(ctx context.Context, env *cli.Env, tenant string, q *dataQuotas) (*pb.SetBackupQuotaResponse, string, error) {
	requests, err := q.requests(l, tenant)
	if err != nil {
		return nil, "", err
	}
	if err := l.apply(&pb.Quota{}); err != nil {
		return nil, "", err
	}
	if l.changed("images") {
		if _, err := l.imageBytes(); err != nil {
			return nil, "", err
		}
	}
	backups, err := cli.Service(env, slipwayv1connect.NewBackupServiceClient)
	if err != nil {
		return nil, "", err
	}
	var res *pb.SetBackupQuotaResponse
	var kept []string
	for _, req := range requests {
		what := " of backups"
		if req.GetRetained() {
			what = " of retained volumes"
		}
		res, err = backups.SetBackupQuota(ctx, req)
		if err != nil {
			return nil, "", err
		}
		kept = append(kept, ci.Size(res.GetQuotaBytes())+what)
	}
	return res, strings.Join(kept, " and "), nil
}

// backupRows returns the quota table's rows about backups and retained volumes, or none if the server has no backups.
func backupRows(ctx context.Context, env *cli.Env, tenant string) [][]string {
	backups, err := cli.Service(env, slipwayv1connect.NewBackupServiceClient)
	if err != nil {
		return nil
	}
	res, err := backups.ListBackups(ctx, &pb.ListBackupsRequest{Tenant: tenant, Limit: 1})
	if err != nil {
		return nil
	}
	rows := [][]string{{"backups", ci.Size(res.GetUsedBytes()), ci.Size(res.GetQuotaBytes())}}
	if res.GetRetainedQuotaBytes() == 0 {
		return rows
	}
	return append(rows, []string{"retained volumes", ci.Size(res.GetRetainedBytes()), ci.Size(res.GetRetainedQuotaBytes())})
}
