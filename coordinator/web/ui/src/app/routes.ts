import { type ComponentType, lazy } from "react";
import { HomePage } from "@/features/home/HomePage";
import { RunPage } from "@/features/run/RunPage";

/**
 * The pages of a signed-in user. The first match wins. Pages are loaded on demand, except
 * the two that most visits start with. Tabs are listed beside their page: see RunPage,
 * TenantPage, SettingsTab and FleetPage.
 */
export const routes: { path: string; page: ComponentType }[] = [
  { path: "/", page: HomePage },
  { path: "/runs/:run/:tab?/:item?", page: RunPage },
  { path: "/tenants/:tenant/:tab?/:section?/:item?", page: lazy(() => import("@/features/tenant/TenantPage")) },
  { path: "/new-tenant", page: lazy(() => import("@/features/account/NewTenantPage")) },
  { path: "/fleet/:tab?", page: lazy(() => import("@/features/fleet/FleetPage")) },
  { path: "/audit", page: lazy(() => import("@/features/audit/AuditPage")) },
  { path: "/account", page: lazy(() => import("@/features/account/AccountPage")) },
  { path: "/device", page: lazy(() => import("@/features/account/DevicePage")) },
];

/** The links in the top bar. */
export const navigation = [
  { href: "/", title: "Home" },
  { href: "/fleet", title: "Fleet" },
  { href: "/audit", title: "Audit" },
];
