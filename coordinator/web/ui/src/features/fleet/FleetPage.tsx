import type { ComponentType } from "react";
import { Link, useParams } from "wouter";
import { useSession } from "@/app/session";
import { Page, Tabs } from "@/components/Layout";
import { NotFound } from "@/components/States";
import { AgentsTab } from "./AgentsTab";
import { ClusterTab } from "./ClusterTab";
import { QueueTab } from "./QueueTab";
import { RunnersTab } from "./RunnersTab";
import { ScalingTab } from "./ScalingTab";

/** The tabs at /fleet/ID. The first is the default. */
const tabs: { id: string; title: string; view: ComponentType }[] = [
  { id: "queue", title: "Queue", view: QueueTab },
  { id: "agents", title: "Agents", view: AgentsTab },
  { id: "scaling", title: "Scaling", view: ScalingTab },
  { id: "runners", title: "Runners", view: RunnersTab },
  { id: "cluster", title: "Cluster", view: ClusterTab },
];

export default function FleetPage() {
  const { tab: id } = useParams<{ tab?: string }>();
  const current = id ? tabs.find((tab) => tab.id === id) : tabs[0];
  const settings = useSession().clusterRole === "admin" && (
    <>
      <Link className="button" href="/admin">
        Cluster settings
      </Link>
      <Link className="button" href="/admin/pools">
        Add agents
      </Link>
    </>
  );
  if (!current) return <NotFound what="Page" />;
  return (
    <Page title="Fleet" actions={settings}>
      <Tabs
        label="Fleet"
        tabs={tabs.map((tab, i) => ({ title: tab.title, href: i > 0 ? `/fleet/${tab.id}` : "/fleet", current: tab === current }))}
      />
      <current.view />
    </Page>
  );
}
