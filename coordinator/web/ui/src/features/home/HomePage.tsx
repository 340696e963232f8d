import { useQuery } from "@connectrpc/connect-query";
import { Boxes, Plus } from "lucide-react";
import { lazy, Suspense } from "react";
import { Link } from "wouter";
import { OverviewService } from "@proto/overview_pb";
import { DashboardService } from "@proto/views_pb";
import { live } from "@/api/client";
import { useWatch } from "@/api/watch";
import { useSession } from "@/app/session";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded, Loading } from "@/components/States";
import { Badge } from "@/components/Status";
import { actorName } from "@/lib/format";
import { paths } from "@/lib/paths";
import { SideRuns } from "./SideRuns";
import { Workflows } from "./Workflows";
import "./home.css";

const Checklist = lazy(() => import("@/features/setup/Checklist"));
const RepoProblems = lazy(() => import("@/features/setup/RepoProblems"));
const BrokenProduction = lazy(() => import("./Delivery").then((module) => ({ default: module.BrokenProduction })));
const NeedsAttention = lazy(() => import("./Delivery").then((module) => ({ default: module.NeedsAttention })));
const Services = lazy(() => import("./Delivery").then((module) => ({ default: module.Services })));

export function HomePage() {
  const { tenants, canCreateTenant, actor } = useSession();
  if (tenants.length === 0) {
    return (
      <Page title="Welcome to Slipway" narrow>
        <Card>
          <Empty icon={Boxes} title="You are not a member of any tenant yet">
            <p>
              A tenant holds a team’s repositories, runs and secrets. To join one, ask its admin for an invitation, or to add the user{" "}
              <strong>{actorName(actor)}</strong>.
            </p>
            {canCreateTenant && (
              <Link className="button primary" href="/new-tenant">
                Create a tenant
              </Link>
            )}
          </Empty>
        </Card>
      </Page>
    );
  }
  return <Overview />;
}

const ownRuns = 5;

/** The number of its calls does not depend on the number of workflows, services or tenants. */
function Overview() {
  const { tenants, canCreateTenant, clusterRole } = useSession();
  const home = useQuery(DashboardService.method.getHome, { workflows: true }, live);
  const attention = useWatch(OverviewService.method.listAttention, {});
  const { mine = [], blocked = [], workflows = [] } = home.data ?? {};
  const checklist = home.data && clusterRole === "admin" && <Checklist />;
  return (
    <Page title="Home">
      {/* The rest waits for production's state, or it would look well for a moment and then move down. */}
      <Suspense fallback={<Loading />}>
        <BrokenProduction items={attention.data?.items ?? []} />
        <Loaded query={attention}>{() => null}</Loaded>
        <div className="home" hidden={!attention.data && !attention.error}>
          <div className="stack">
            <Suspense>
              <RepoProblems />
              {workflows.length === 0 && checklist}
            </Suspense>
            <Loaded query={home}>{(data) => <Workflows home={data} />}</Loaded>
          </div>
          <div className="stack">
            <Suspense>{attention.data && <NeedsAttention items={attention.data.items} />}</Suspense>
            {blocked.length > 0 && (
              <Card title="Waiting for you" lead="Open a run to approve its step.">
                <SideRuns runs={blocked} />
              </Card>
            )}
            <Suspense>{workflows.length > 0 && checklist}</Suspense>
            {mine.length > 0 && (
              <Card title="Your runs">
                <SideRuns runs={mine.slice(0, ownRuns)} />
              </Card>
            )}
            <Suspense>
              <Services />
            </Suspense>
            <Card
              title="Tenants"
              actions={
                (canCreateTenant || clusterRole === "admin") && (
                  <Link className="button" href="/new-tenant">
                    <Plus size={15} />
                    New
                  </Link>
                )
              }
            >
              <ul className="tenant-list">
                {tenants.map(({ tenant, role }) => (
                  <li key={tenant}>
                    <Link href={paths.tenant(tenant)}>
                      <strong className="truncate">{tenant}</strong>
                      <Badge>{role}</Badge>
                    </Link>
                  </li>
                ))}
              </ul>
            </Card>
          </div>
        </div>
      </Suspense>
    </Page>
  );
}
