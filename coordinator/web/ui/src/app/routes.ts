import { type ComponentType, lazy } from "react";
import { HomePage } from "@/features/home/HomePage";
import { RunPage } from "@/features/run/RunPage";

/**
 * The pages of a signed-in user. The first match wins. Pages are loaded on demand, except
 * the two that most visits start with. Tabs are listed beside their page: see RunPage,
 * TenantPage, SettingsTab, ServicePage and FleetPage.
 */
export const routes: { path: string; page: ComponentType }[] = [
  { path: "/", page: HomePage },
  { path: "/runs", page: lazy(() => import("@/features/run/RunsPage")) },
  { path: "/runs/:run/:tab?/:item?", page: RunPage },
  { path: "/workflows/:tenant", page: lazy(() => import("@/features/workflow/WorkflowPage")) },
  { path: "/tenants/:tenant/:tab?/:section?/:item?", page: lazy(() => import("@/features/tenant/TenantPage")) },
  { path: "/services", page: lazy(() => import("@/features/services/ServicesPage")) },
  { path: "/services/:service/:tab?/:environment?/:section?", page: lazy(() => import("@/features/services/ServicePage")) },
  { path: "/map/:environment?", page: lazy(() => import("@/features/map/MapPage")) },
  { path: "/promotions/:id", page: lazy(() => import("@/features/promotions/PromotionPage")) },
  { path: "/approvals", page: lazy(() => import("@/features/promotions/ApprovalsPage")) },
  { path: "/pulls", page: lazy(() => import("@/features/pulls/PullsPage")) },
  { path: "/pulls/:repo/:number", page: lazy(() => import("@/features/pulls/PullPage")) },
  { path: "/commits/:sha", page: lazy(() => import("@/features/audit/CommitPage")) },
  { path: "/policies", page: lazy(() => import("@/features/policies/PoliciesPage")) },
  { path: "/policies/:name", page: lazy(() => import("@/features/policies/PolicyPage")) },
  { path: "/new-tenant", page: lazy(() => import("@/features/account/NewTenantPage")) },
  { path: "/new-service", page: lazy(() => import("@/features/setup/NewServicePage")) },
  { path: "/admin/:section?", page: lazy(() => import("@/features/admin/AdminPage")) },
  { path: "/fleet/agents/:agent", page: lazy(() => import("@/features/fleet/AgentPage")) },
  { path: "/fleet/:tab?", page: lazy(() => import("@/features/fleet/FleetPage")) },
  { path: "/usage", page: lazy(() => import("@/features/usage/UsagePage")) },
  { path: "/audit", page: lazy(() => import("@/features/audit/AuditPage")) },
  { path: "/account", page: lazy(() => import("@/features/account/AccountPage")) },
  { path: "/device", page: lazy(() => import("@/features/account/DevicePage")) },
];

interface Section {
  title: string;
  /** The top bar links to the first, and SectionBar to all. */
  pages: [NavigationPage, ...NavigationPage[]];
  /** The paths of other pages that belong to it. */
  also?: string[];
}

interface NavigationPage {
  href: string;
  title: string;
}

/** The items of the top bar. There are at most five: a further page joins one of them. */
export const navigation: Section[] = [
  { title: "Home", pages: [{ href: "/", title: "Home" }], also: ["/workflows"] },
  {
    title: "Runs",
    pages: [
      { href: "/runs", title: "Runs" },
      { href: "/usage", title: "Usage" },
    ],
  },
  {
    title: "Services",
    pages: [
      { href: "/services", title: "Services" },
      { href: "/map", title: "Map" },
    ],
    also: ["/new-service"],
  },
  {
    title: "Changes",
    pages: [
      { href: "/approvals", title: "Approvals" },
      { href: "/pulls", title: "Pull requests" },
      { href: "/policies", title: "Policies" },
      { href: "/audit", title: "Audit" },
    ],
    also: ["/promotions", "/commits"],
  },
  { title: "Fleet", pages: [{ href: "/fleet", title: "Fleet" }] },
];
