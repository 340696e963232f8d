import { useQuery } from "@connectrpc/connect-query";
import { Boxes, Plus } from "lucide-react";
import { lazy, Suspense } from "react";
import { Link } from "wouter";
import { DashboardService, type GetHomeResponse } from "@proto/views_pb";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RunList } from "@/features/run/RunList";
import { actorName } from "@/lib/format";
import { paths } from "@/lib/paths";
import { RecentRuns } from "./RecentRuns";
import "./home.css";

const Checklist = lazy(() => import("@/features/setup/Checklist"));
const RepoProblems = lazy(() => import("@/features/setup/RepoProblems"));
const NeedsAttention = lazy(() => import("./Delivery").then((module) => ({ default: module.NeedsAttention })));
const Services = lazy(() => import("./Delivery").then((module) => ({ default: module.Services })));

export function HomePage() {
  const { tenants, canCreateTenant, clusterRole, actor } = useSession();
  const home = useQuery(DashboardService.method.getHome, {}, { ...live, enabled: tenants.length > 0 });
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
  return (
    <Page title="Home">
      <div className="home">
        <div className="stack">
          <Suspense>
            <RepoProblems />
            {clusterRole === "admin" && <Checklist />}
          </Suspense>
          <Suspense>
            <NeedsAttention />
          </Suspense>
          <Loaded query={home}>{(data) => <Overview home={data} />}</Loaded>
        </div>
        <div className="stack">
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
    </Page>
  );
}

function Overview({ home: { mine, broken, blocked } }: { home: GetHomeResponse }) {
  const streaks = new Map(broken.map((entry) => [entry.run, entry]));
  return (
    <>
      {blocked.length > 0 && (
        <Card title="Waiting for you" lead="Open a run to approve its step.">
          <RunList runs={blocked} showTenant />
        </Card>
      )}
      {broken.length > 0 && (
        <Card title="Broken default branches">
          <RunList
            runs={broken.flatMap(({ run }) => run ?? [])}
            showTenant
            note={(run) => {
              const { failures = 1, since } = streaks.get(run) ?? {};
              return failures > 1 ? (
                <>
                  {failures} failures in a row, the first <Ago at={since} />
                </>
              ) : (
                "First failure"
              );
            }}
          />
        </Card>
      )}
      {mine.length > 0 ? (
        <Card title="Your runs">
          <RunList runs={mine} showTenant note={() => null} />
        </Card>
      ) : (
        <RecentRuns />
      )}
    </>
  );
}
