import type { ComponentType } from "react";
import { useParams } from "wouter";
import { Tabs } from "@/components/Layout";
import { NotFound } from "@/components/States";
import { Notifications } from "@/features/services/Notifications";
import { paths } from "@/lib/paths";
import { Actions } from "./Actions";
import { Agents } from "./Agents";
import { Badges } from "./Badges";
import { Deliveries } from "./Deliveries";
import { Domains } from "./Domains";
import { TenantMembers } from "./Members";
import { Quota } from "./Quota";
import { Repositories } from "./Repositories";
import { Ownership } from "./Ownership";
import { Retired } from "./Retired";
import { Secrets } from "./Secrets";
import { Tokens } from "./Tokens";
import { Variables } from "./Variables";
import "./settings.css";

/** The sections at /tenants/TENANT/settings/ID. The first is the default. */
const sections: { id: string; title: string; view: ComponentType<{ tenant: string }> }[] = [
  { id: "repositories", title: "Repositories", view: Repositories },
  { id: "deliveries", title: "Deliveries", view: Deliveries },
  { id: "notifications", title: "Notifications", view: Notifications },
  { id: "badges", title: "Badges", view: Badges },
  { id: "secrets", title: "Secrets", view: Secrets },
  { id: "variables", title: "Variables", view: Variables },
  { id: "ownership", title: "Ownership", view: Ownership },
  { id: "retired", title: "Retired services", view: Retired },
  { id: "actions", title: "GitHub Actions", view: Actions },
  { id: "members", title: "Members", view: TenantMembers },
  { id: "tokens", title: "Tokens", view: Tokens },
  { id: "agents", title: "Agents", view: Agents },
  { id: "domains", title: "Domains", view: Domains },
  { id: "quota", title: "Quota", view: Quota },
];

export function SettingsTab({ tenant }: { tenant: string }) {
  const { section: id } = useParams<{ section?: string }>();
  const current = id ? sections.find((section) => section.id === id) : sections[0];
  return (
    <div className="settings">
      <Tabs
        vertical
        label="Settings"
        tabs={sections.map((section) => ({ title: section.title, href: paths.settings(tenant, section.id), current: section === current }))}
      />
      <div className="stack">{current ? <current.view tenant={tenant} /> : <NotFound what="Page" />}</div>
    </div>
  );
}
