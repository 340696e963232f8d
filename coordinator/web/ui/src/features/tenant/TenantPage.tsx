import type { ComponentType } from "react";
import { useParams } from "wouter";
import { useAccess } from "@/app/session";
import { Page, Tabs } from "@/components/Layout";
import { NotFound } from "@/components/States";
import { ImagesTab } from "@/features/images/ImagesTab";
import { StartRunLink } from "@/features/run/StartRunLink";
import { SettingsTab } from "@/features/settings/SettingsTab";
import RepoProblems from "@/features/setup/RepoProblems";
import { paths } from "@/lib/paths";
import { CachesTab } from "./CachesTab";
import { RunsTab } from "./RunsTab";
import { StartRun } from "./StartRun";
import "./tenant.css";

/** The tabs of a tenant, at /tenants/TENANT/ID. The first is the default. One without a title is reached by a button. */
const tabs: { id: string; title?: string; view: ComponentType<{ tenant: string }> }[] = [
  { id: "runs", title: "Runs", view: RunsTab },
  { id: "images", title: "Images", view: ImagesTab },
  { id: "caches", title: "Caches", view: CachesTab },
  { id: "settings", title: "Settings", view: SettingsTab },
  { id: "new", view: StartRun },
];

export default function TenantPage() {
  const { tenant, tab: id } = useParams<{ tenant: string; tab?: string }>();
  const { role, operate } = useAccess(tenant);
  const current = id ? tabs.find((tab) => tab.id === id) : tabs[0];
  if (!role || !current) return <NotFound what={role ? "Page" : "Tenant"} />;
  const start = operate && id !== "new" && <StartRunLink tenant={tenant} />;
  return (
    <Page title={tenant} actions={start}>
      <Tabs
        label="Tenant"
        tabs={tabs.flatMap((tab, i) =>
          tab.title ? { title: tab.title, href: paths.tenant(tenant, i > 0 ? tab.id : undefined), current: tab === current } : [],
        )}
      />
      {current === tabs[0] && <RepoProblems tenant={tenant} />}
      <current.view tenant={tenant} />
    </Page>
  );
}
