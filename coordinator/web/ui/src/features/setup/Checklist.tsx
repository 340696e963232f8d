import { useQuery } from "@connectrpc/connect-query";
import { CircleCheck, CircleDashed } from "lucide-react";
import { Link } from "wouter";
import { type GetSetupResponse, SetupService } from "@proto/setup_pb";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { usePreference } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import "./setup.css";

const title = "Set up Slipway";

/** The wording of the server's steps, by ID. */
const texts = (tenant: string): Record<string, [title: string, why: string, href: string]> => ({
  agents: ["Add agents", "The hosts that run builds and services", "/admin/pools"],
  tenant: ["Create a tenant", "One for each team, besides “default”", "/new-tenant"],
  environment: ["Create an environment", "Where services run, such as beta and prod", "/admin/environments"],
  forge: ["Connect a forge", "GitHub or Gitea, for webhooks and pull requests", "/admin/forges"],
  provider: ["Add a sign-in provider", "OpenID Connect, Gitea or GitHub", "/admin/sign-in"],
  members: ["Invite your team", "Send each person a link", paths.settings(tenant, "members")],
  repository: ["Link a repository", "Its pushes then start runs", paths.settings(tenant, "repositories")],
  service: ["Create a service", "From a repository to a URL", "/new-service"],
});

/** The checklist on the home page, for a cluster administrator, until it is complete or hidden. */
export default function Checklist() {
  const [hidden, hide] = usePreference("hide-checklist", false);
  const enabled = useSession().clusterRole === "admin" && !hidden;
  const { data } = useQuery(SetupService.method.getSetup, {}, { enabled, refetchInterval: ({ state }) => !state.data?.complete && 3000 });
  if (!enabled || !data || data.complete) return null;
  const actions = (
    <Button variant="quiet" onClick={hide} title="The checklist stays under Cluster settings">
      Hide
    </Button>
  );
  return (
    <Card title={title} lead={progress(data)} actions={actions}>
      <Steps setup={data} />
    </Card>
  );
}

/** The checklist in the cluster's settings. */
export function SetupSteps() {
  const setup = useQuery(SetupService.method.getSetup, {}, live);
  return (
    <Card title={title} lead={setup.data && progress(setup.data)}>
      <Loaded query={setup}>{(data) => <Steps setup={data} />}</Loaded>
    </Card>
  );
}

const progress = ({ steps }: GetSetupResponse) => `${steps.filter(({ done }) => done).length} of ${steps.length} steps are done.`;

function Steps({ setup: { steps } }: { setup: GetSetupResponse }) {
  const wording = texts(useSession().tenants.find(({ tenant }) => tenant !== "default")?.tenant ?? "default");
  return (
    <ol className="checklist">
      {steps.map(({ id, done, optional, detail }) => {
        const [name, why, href] = wording[id] ?? [id, "", "/admin"];
        const Icon = done ? CircleCheck : CircleDashed;
        return (
          <li key={id}>
            <Icon
              size={18}
              className={`status-icon tone-${done ? "success" : "neutral"}`}
              role="img"
              aria-label={done ? "Done" : "To do"}
            />
            <div className="lines">
              <Link href={href}>{name}</Link>
              <small>{detail || why}</small>
            </div>
            {optional && !done && <small className="muted">Optional</small>}
          </li>
        );
      })}
    </ol>
  );
}
