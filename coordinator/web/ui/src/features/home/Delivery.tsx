import { useQuery } from "@connectrpc/connect-query";
import { Plus } from "lucide-react";
import { Link } from "wouter";
import { HostingService, type Service } from "@proto/hosting_pb";
import type { Attention } from "@proto/overview_pb";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Card } from "@/components/Layout";
import { OutsideLink } from "@/components/Links";
import { StatusIcon } from "@/components/Status";
import { AttentionCard } from "@/features/services/Attention";
import { paths } from "@/lib/paths";

const breaksProduction = ({ failure, production }: Attention) => failure && production;

export function BrokenProduction({ items }: { items: Attention[] }) {
  return (
    <div className="home-production">
      <AttentionCard title="Broken in production" items={items.filter(breaksProduction)} showService />
    </div>
  );
}

/** Lists the other failures and waiting states of services. */
export function NeedsAttention({ items }: { items: Attention[] }) {
  return <AttentionCard items={items.filter((item) => !breaksProduction(item))} showService />;
}

const listed = 8;

/** Lists services with their release in each environment, and the URL of the last one. */
export function Services() {
  const { tenants } = useSession();
  const { data } = useQuery(HostingService.method.listServices, {}, live);
  const names = [...new Set(data?.services.map(({ name }) => name))];
  return (
    <Card
      title="Services"
      actions={
        tenants.some(({ role }) => role !== "viewer") && (
          <Link className="button" href="/new-service" aria-label="New service">
            <Plus size={15} />
            New
          </Link>
        )
      }
    >
      {data && names.length === 0 && <p className="all-clear">Nothing is deployed yet.</p>}
      <ul className="rows home-services">
        {names.slice(0, listed).map((name) => {
          const places = data?.services.filter((service) => service.name === name) ?? [];
          return (
            <li key={name}>
              <div className="lines">
                <Link href={paths.service(name)}>
                  <strong>{name}</strong>
                </Link>
                <small className="meta">
                  {places.map((service) => (
                    <Place key={service.environment} service={service} />
                  ))}
                </small>
                <small>
                  <OutsideLink url={places.findLast(({ url }) => url)?.url ?? ""} />
                </small>
              </div>
            </li>
          );
        })}
        {names.length > listed && (
          <li>
            <Link href="/services">All {names.length} services</Link>
          </li>
        )}
      </ul>
    </Card>
  );
}

function Place({ service }: { service: Service }) {
  return (
    <span className="inline">
      <StatusIcon state={service.verdict?.state ?? service.state} size={14} />
      {service.environment} {service.release}
    </span>
  );
}
