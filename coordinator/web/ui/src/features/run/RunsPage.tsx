import { useQuery } from "@connectrpc/connect-query";
import { RepoService } from "@proto/repos_pb";
import { useOperatedTenants } from "@/app/session";
import { Page } from "@/components/Layout";
import { FilteredRuns } from "@/features/tenant/RunsTab";
import { StartRunLink } from "./StartRunLink";

export default function RunsPage() {
  const tenants = useOperatedTenants();
  const repos = useQuery(RepoService.method.listRepos, {}, { enabled: tenants.length > 1 }).data?.repos;
  const tenant = tenants.find((each) => repos?.some((repo) => repo.tenant === each)) ?? tenants[0];
  return (
    <Page title="Runs" lead="The runs of all your tenants, newest first." actions={tenant && <StartRunLink tenant={tenant} />}>
      <FilteredRuns />
    </Page>
  );
}
