import { useQuery } from "@connectrpc/connect-query";
import { FolderGit2, Pencil, Plus } from "lucide-react";
import { Link } from "wouter";
import { type Repo, RepoService } from "@proto/repos_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { useAccess, useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Checkbox, Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { warn } from "@/components/Toasts";
import { duration } from "@/lib/format";
import { paths, withQuery } from "@/lib/paths";

export function Repositories({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const repos = useQuery(RepoService.method.listRepos, { tenant }, live);
  const unlink = ({ id }: Repo) => act(RepoService.method.unlinkRepo, { tenant, repo: id }).then(warn);
  return (
    <Card
      title="Repositories"
      lead="Pushes and pull requests of a linked repository start its workflows."
      actions={
        manage && (
          <Button icon={Plus} onClick={() => open(<LinkDialog tenant={tenant} onClose={close} />)}>
            Link repository
          </Button>
        )
      }
    >
      <Loaded query={repos}>
        {({ repos: rows }) =>
          rows.length === 0 ? (
            <Empty icon={FolderGit2} title="No linked repositories">
              <p>
                {manage ? "Link one" : "Ask an admin of this tenant to link one"} to run the workflows in its <code>.slipway</code>{" "}
                directory.
              </p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ id }) => id}
              columns={[
                {
                  title: "Repository",
                  cell: (repo) => (
                    <div className="lines">
                      <strong>{repo.name}</strong>
                      <small>
                        {[repo.forge, repo.defaultBranch, repo.path, repo.actions && "GitHub Actions"].filter(Boolean).join(" · ")}
                      </small>
                      {repo.leaveOut.length > 0 && <small>Leaves out {repo.leaveOut.join(", ")}</small>}
                    </div>
                  ),
                },
                { title: "Status", cell: (repo) => <Health repo={repo} /> },
                {
                  title: "Events",
                  cell: (repo) => (
                    <div className="lines">
                      <Link href={withQuery(paths.settings(tenant, "deliveries"), { repo: repo.id })}>
                        {repo.webhookUrl ? "Webhook" : `Polled every ${duration(repo.pollSeconds)}`}
                      </Link>
                      {repo.schedules.map(({ file, name, cron, nextAt }) => (
                        <small key={`${file} ${name}`}>
                          {file} ({cron}): next <Ago at={nextAt} />
                        </small>
                      ))}
                    </div>
                  ),
                },
                manage && {
                  cell: (repo) => (
                    <div className="actions">
                      <Button
                        variant="quiet"
                        icon={Pencil}
                        label={`Edit ${repo.name}`}
                        onClick={() => open(<LinkDialog tenant={tenant} repo={repo} onClose={close} />)}
                      />
                      <RemoveButton
                        verb="Unlink"
                        name={repo.name}
                        consequence="Its events will no longer start runs. Existing runs stay."
                        change={{ case: "unlinkRepo", value: { tenant, repo: repo.id } }}
                        onConfirm={() => unlink(repo)}
                      />
                    </div>
                  ),
                },
              ]}
            />
          )
        }
      </Loaded>
      {dialog}
    </Card>
  );
}

function Health({ repo: { readError, reportError, ready } }: { repo: Repo }) {
  if (!readError && !reportError) return ready ? <Badge tone="success">Connected</Badge> : <Badge tone="active">Reading branches</Badge>;
  return (
    <div className="lines">
      <span>
        <Badge tone="danger">{readError ? "Cannot read" : "Cannot report"}</Badge>
      </span>
      <small>{readError || reportError}</small>
    </div>
  );
}

interface LinkProps {
  tenant: string;
  /** The link to change. Linking again replaces its settings, so the dialog also sends those that it does not show. */
  repo?: Repo;
  onClose: () => void;
  onLinked?: (id: string) => void;
}

export function LinkDialog({ tenant, repo, onClose, onLinked }: LinkProps) {
  const { clusterRole } = useSession();
  const polled = repo?.webhookUrl === "";
  const link = (values: Values) =>
    act(RepoService.method.linkRepo, {
      tenant,
      url: repo ? repo.name : values("url").trim(),
      forge: repo?.forge ?? "",
      path: repo?.path ?? values("path").trim(),
      upstreams: repo?.upstreams ?? [],
      pollSeconds: repo && polled === (values("poll") !== "") ? repo.pollSeconds : 0,
      actions: values("actions") !== "",
      leaveOutUnsupported: values("leaveOut") !== "",
      leaveOut: {
        jobs: values("leaveOutJobs")
          .split(",")
          .map((name) => name.trim())
          .filter(Boolean),
      },
      toolCache: { tools: values("toolCache").match(/[^\s,]+/g) ?? [] },
      forgeToken: values("token").trim(),
      protected: values("protected")
        .split(/[\s,]+/)
        .filter(Boolean),
      noWebhook: values("poll") !== "",
      ...addOrEdit(repo),
    }).then((linked) => {
      warn(linked);
      onLinked?.(linked.repo?.id ?? "");
    });
  return (
    <FormDialog
      title={repo ? `Edit ${repo.name}` : "Link a repository"}
      description="Slipway installs a webhook if it knows the forge, and polls otherwise."
      submit={repo ? "Save" : "Link"}
      onSubmit={link}
      onClose={onClose}
      command={`slipway repo link URL --tenant ${tenant}`}
    >
      {!repo && (
        <>
          <Input name="url" label="Repository URL" required placeholder="https://github.com/acme/shop" />
          <Input name="path" label="Directory" hint="For a monorepo: the directory that contains .slipway." />
        </>
      )}
      <Input
        name="protected"
        label="Protected branches"
        placeholder="release/*"
        defaultValue={repo?.protected.join(" ")}
        hint="Their runs receive protected secrets, as those of the default branch do."
      />
      <Checkbox
        name="actions"
        label="Run GitHub Actions workflows"
        defaultChecked={repo?.actions}
        hint="Also reads .github/workflows and .gitea/workflows."
      />
      <Checkbox
        name="leaveOut"
        label="Leave out jobs for Windows, macOS and Arm"
        defaultChecked={repo?.leaveOutUnsupported}
        hint="The jobs that need them then run, and the commit status names what was left out."
      />
      <Input
        name="leaveOutJobs"
        label="Other Actions jobs to leave out"
        placeholder="codeql.yml, ci.yml:scan"
        defaultValue={repo?.leaveOut.join(", ")}
        hint="Files or jobs that cannot work here. A run that skips one meets no required check and gives no release."
      />
      <Input
        name="toolCache"
        label="Tool caches for Actions jobs"
        placeholder="go turbo"
        defaultValue={repo?.toolCache.join(" ")}
        hint="The same names as in a step's tool_cache, separated by spaces."
      />
      <Checkbox
        name="poll"
        label="Poll instead"
        defaultChecked={polled}
        hint="Installs no webhook. Choose it if the forge cannot reach this cluster."
      />
      {clusterRole !== "admin" && (
        <Input
          name="token"
          type="password"
          label="Your forge token"
          hint="It proves that you administer the repository, and is not stored. Plain git needs none."
        />
      )}
    </FormDialog>
  );
}
