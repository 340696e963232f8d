import { useQuery } from "@connectrpc/connect-query";
import { FolderGit2, Plus } from "lucide-react";
import { Link } from "wouter";
import { type Repo, RepoService } from "@proto/repos_pb";
import { act } from "@/api/action";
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
                      <small>{[repo.forge, repo.defaultBranch, repo.path].filter(Boolean).join(" · ")}</small>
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
                    <RemoveButton
                      verb="Unlink"
                      name={repo.name}
                      consequence="Its events will no longer start runs. Existing runs stay."
                      onConfirm={() => unlink(repo)}
                    />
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

export function LinkDialog({ tenant, onClose, onLinked }: { tenant: string; onClose: () => void; onLinked?: (id: string) => void }) {
  const { clusterRole } = useSession();
  const link = (values: Values) =>
    act(RepoService.method.linkRepo, {
      tenant,
      url: values("url").trim(),
      path: values("path").trim(),
      forgeToken: values("token").trim(),
      protected: values("protected")
        .split(/[\s,]+/)
        .filter(Boolean),
      noWebhook: values("poll") !== "",
    }).then((linked) => {
      warn(linked);
      onLinked?.(linked.repo?.id ?? "");
    });
  return (
    <FormDialog
      title="Link a repository"
      description="Slipway installs a webhook if it knows the forge, and polls otherwise."
      submit="Link"
      onSubmit={link}
      onClose={onClose}
      command={`slipway repo link URL --tenant ${tenant}`}
    >
      <Input name="url" label="Repository URL" required placeholder="https://github.com/acme/shop" />
      <Input name="path" label="Directory" hint="For a monorepo: the directory that contains .slipway." />
      <Input
        name="protected"
        label="Protected branches"
        placeholder="release/*"
        hint="Their runs receive protected secrets, as those of the default branch do."
      />
      <Checkbox name="poll" label="Poll instead" hint="Installs no webhook. Choose it if the forge cannot reach this cluster." />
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
