import { Lock } from "lucide-react";
import type { ComponentType } from "react";
import { useParams } from "wouter";
import { useSession } from "@/app/session";
import { Page, Tabs } from "@/components/Layout";
import { Empty, NotFound } from "@/components/States";
import { Mirror } from "@/features/images/Mirror";
import { Actions } from "@/features/settings/Actions";
import { SetupSteps } from "@/features/setup/Checklist";
import { Environments } from "./Environments";
import { Forges } from "./Forges";
import { GitHubApp } from "./GitHubApp";
import { Pools } from "./Pools";
import { Providers } from "./Providers";
import { Tenants } from "./Tenants";
import { Users } from "./Users";
import "@/features/settings/settings.css";

/** The sections at /admin/ID. The first is the default. One without a title is shown below its parent's tab. */
const sections: { id: string; title?: string; parent?: string; view: ComponentType }[] = [
  { id: "setup", title: "Checklist", view: SetupSteps },
  { id: "tenants", title: "Tenants", view: Tenants },
  { id: "pools", title: "Agent pools", view: Pools },
  { id: "environments", title: "Environments", view: Environments },
  { id: "forges", title: "Forges", view: Forges },
  { id: "github", parent: "forges", view: GitHubApp },
  { id: "actions", title: "GitHub Actions", view: Actions },
  { id: "mirror", title: "Image mirror", view: Mirror },
  { id: "sign-in", title: "Sign-in", view: Providers },
  { id: "users", title: "Users", view: Users },
];

export default function AdminPage() {
  const { section: id } = useParams<{ section?: string }>();
  const { clusterRole } = useSession();
  const current = id ? sections.find((section) => section.id === id) : sections[0];
  if (!current) return <NotFound what="Page" />;
  if (clusterRole !== "admin") {
    return (
      <Empty icon={Lock} title="Only a cluster administrator can change these settings">
        <p>A tenant’s repositories, members and secrets are under Settings on the tenant’s page.</p>
      </Empty>
    );
  }
  const tabs = sections.flatMap(({ id, title }) =>
    title ? { title, href: `/admin/${id}`, current: id === (current.parent ?? current.id) } : [],
  );
  return (
    <Page title="Cluster settings">
      <div className="settings">
        <Tabs vertical label="Cluster settings" tabs={tabs} />
        <div className="stack">
          <current.view />
        </div>
      </div>
    </Page>
  );
}
