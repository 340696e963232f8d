import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { FolderGit2, Lock, Plus } from "lucide-react";
import { useState } from "react";
import { RepoService } from "@proto/repos_pb";
import { NewServiceService, type PlanNewServiceResponse } from "@proto/setup_pb";
import { act } from "@/api/action";
import { errorText, queryClient } from "@/api/client";
import { useAccess, useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Form, Input, Select } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded, Loading } from "@/components/States";
import { Badge, Callout, WithCode } from "@/components/Status";
import { Yaml } from "@/components/Yaml";
import { LinkDialog } from "@/features/settings/Repositories";
import { sentence } from "@/lib/format";
import { useDebounced, useFilters } from "@/lib/hooks";
import { type Choices, Progress } from "./Progress";
import "./setup.css";

/** The choices and the progress are in the query string, so a reload continues. */
export default function NewServicePage() {
  const [param, set] = useFilters();
  const tenants = useSession().tenants.flatMap(({ tenant, role }) => (role === "viewer" ? [] : tenant));
  const linked = useQuery(RepoService.method.listRepos, {}, { enabled: tenants.length > 0 });
  // Only the page that started a build deploys it unasked, so that opening a link changes nothing.
  const [started, setStarted] = useState<string>();
  const run = param("run");
  const content = (first: string | undefined) => {
    const tenant = param("tenant") || (first ?? tenants.at(-1) ?? "");
    const repos = linked.data?.repos.filter((repo) => repo.tenant === tenant) ?? [];
    const repo = param("repo") || (repos[0]?.id ?? "");
    const choices = { tenant, repo, service: param("service"), port: Number(param("port")) || 0, environment: param("environment") };
    if (run)
      return <Progress key={[run, choices.environment, choices.port].join()} choices={choices} run={run} confirmed={run === started} />;
    const onStart = (id: string, final: Choices) => {
      setStarted(id);
      set({ ...final, port: String(final.port || ""), run: id });
    };
    return (
      <>
        <Repository tenants={tenants} tenant={tenant} repo={repo} repos={repos} />
        {repo && <Plan key={repo} choices={choices} onStart={onStart} />}
      </>
    );
  };
  return (
    <Page title="New service" lead="Build a repository’s default branch, and deploy it." narrow>
      {tenants.length === 0 ? (
        <Empty icon={Lock} title="You need the role member in a tenant">
          <p>Ask a tenant’s admin for an invitation.</p>
        </Empty>
      ) : (
        <Loaded query={linked}>{({ repos }) => content(repos.find(({ tenant }) => tenants.includes(tenant))?.tenant)}</Loaded>
      )}
    </Page>
  );
}

interface RepositoryProps {
  tenants: string[];
  tenant: string;
  repo: string;
  repos: { id: string; name: string; path: string }[];
}

function Repository({ tenants, tenant, repo, repos }: RepositoryProps) {
  const [, set] = useFilters();
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const choose = (tenant: string, repo: string) => set({ tenant, repo, service: "", port: "", environment: "" });
  const link = manage && (
    <Button icon={Plus} onClick={() => open(<LinkDialog tenant={tenant} onClose={close} onLinked={(id) => choose(tenant, id)} />)}>
      Link repository
    </Button>
  );
  return (
    <Card title="Repository" actions={link} padded>
      <div className="field-row">
        {tenants.length > 1 && (
          <Select label="Tenant" value={tenant} options={tenants} onChange={({ target }) => choose(target.value, "")} />
        )}
        {repos.length > 0 && (
          <Select
            label="Linked repository"
            value={repo}
            options={repos.map(({ id, name, path }) => [id, path ? `${name}, ${path}` : name])}
            onChange={({ target }) => choose(tenant, target.value)}
          />
        )}
      </div>
      {repos.length === 0 && (
        <Empty icon={FolderGit2} title={`${tenant} has no linked repository`}>
          <p>{manage ? "Link the one that holds the service’s code." : "Ask an admin of this tenant to link one."}</p>
        </Empty>
      )}
      {dialog}
    </Card>
  );
}

function Plan({ choices, onStart }: { choices: Choices; onStart: (run: string, choices: Choices) => void }) {
  const [, set] = useFilters();
  const settled = { ...choices, service: useDebounced(choices.service, 400), port: useDebounced(choices.port, 400) };
  const plan = useQuery(NewServiceService.method.planNewService, { choices: settled }, { placeholderData: keepPreviousData, gcTime: 0 });
  const { data } = plan;
  const again = <Button onClick={() => plan.refetch()}>Read the repository again</Button>;
  if (!data && !plan.error) return <Loading />;
  const current = !plan.isPlaceholderData && !plan.error && settled.service === choices.service && settled.port === choices.port;
  const build = async () => {
    const final = { ...choices, environment: data?.environment ?? "" };
    // The branch may have moved, and the page then shows its new files.
    const { run } = await act(NewServiceService.method.buildNewService, { choices: final, sha: data?.sha }).catch((error: unknown) => {
      void queryClient.invalidateQueries();
      throw error;
    });
    onStart(run?.id ?? "", final);
  };
  const refusal = plan.error ? errorText(plan.error) : data?.refusal;
  return (
    <>
      {data && <Files plan={data} />}
      <Card title="Deployment" padded>
        <Form submit="Build and deploy" disabled={!current || Boolean(refusal)} onSubmit={build}>
          {!data?.hasServiceFile && (
            <div className="field-row">
              <Input
                label="Name"
                value={choices.service}
                placeholder={data?.service}
                onChange={({ target }) => set({ service: target.value })}
              />
              <Input
                label="Port"
                type="number"
                min={1}
                max={65535}
                value={choices.port || ""}
                placeholder={data?.port ? String(data.port) : "From the image"}
                onChange={({ target }) => set({ port: target.value })}
              />
            </div>
          )}
          {data && data.environments.length > 0 && (
            <Select
              label="Environment"
              value={choices.environment || data.environment}
              options={data.environments}
              onChange={({ target }) => set({ environment: target.value })}
              hint={
                data.followsPushes
                  ? "The service’s pipeline starts here, and each later push follows it."
                  : "This deploys once. To deploy each push, commit a service file with a pipeline."
              }
            />
          )}
          {refusal && (
            <Callout tone="danger" role="alert" title="This commit cannot be deployed yet">
              <span className="pre-wrap">
                <WithCode text={sentence(refusal)} />
              </span>
              <span>{again}</span>
            </Callout>
          )}
        </Form>
      </Card>
    </>
  );
}

function Files({ plan: { files, notes, branch, sha } }: { plan: PlanNewServiceResponse }) {
  if (files.length === 0) return null;
  const generated = files.some((file) => file.generated);
  return (
    <Card title="Files" lead={`From ${branch} at ${sha.slice(0, 8)}.${generated ? " Generated files are not committed." : ""}`}>
      {files.map(({ path, text, generated }, i) => (
        <details key={path} className="planned-file" open={i < 2}>
          <summary>
            <code>{path}</code>
            <Badge tone={generated ? "active" : "neutral"}>{generated ? "Generated" : "In the repository"}</Badge>
          </summary>
          <Yaml text={text} label={path} />
        </details>
      ))}
      {notes.length > 0 && (
        <div className="card-body">
          <ul className="planned-notes muted" aria-label="Notes">
            {notes.map((note) => (
              <li key={note}>
                <WithCode text={note} />
              </li>
            ))}
          </ul>
        </div>
      )}
    </Card>
  );
}
