import { Page } from "@/components/Layout";
import { FilteredRuns } from "@/features/tenant/RunsTab";

export default function RunsPage() {
  return (
    <Page title="Runs" lead="The runs of all your tenants, newest first.">
      <FilteredRuns />
    </Page>
  );
}
