import { useQuery } from "@connectrpc/connect-query";
import { KeyRound, Pencil, Plus } from "lucide-react";
import { useState } from "react";
import { EnvironmentService } from "@proto/hosting_pb";
import { type Secret, SecretService } from "@proto/secrets_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Checkbox, Input, Select, TextArea, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { warn } from "@/components/Toasts";
import { OutdatedSecrets } from "@/features/services/OutdatedSecrets";
import { actorName } from "@/lib/format";
import { secretContent } from "@/lib/input";
import { useRepoScope } from "./RepoScope";

const kinds: Record<string, string> = { secret: "Secret", git: "Git credential", registry: "Registry login" };

export function Secrets({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const secrets = useQuery(SecretService.method.listSecrets, { tenant }, live);
  const outdated = secrets.data?.secrets.flatMap((secret) => secret.outdated) ?? [];
  const removal = ({ kind, name, environment, repo }: Secret) => ({ tenant, kind, name, environment, repo });
  const edit = (secret?: Secret) => open(<SecretDialog tenant={tenant} secret={secret} onClose={close} />);
  return (
    <>
      <OutdatedSecrets tenant={tenant} outdated={outdated} />
      <Card
        title="Secrets"
        lead="Values are encrypted, masked in logs and never shown again."
        actions={
          manage && (
            <Button icon={Plus} onClick={() => edit()}>
              Add secret
            </Button>
          )
        }
      >
        <Loaded query={secrets}>
          {({ secrets: rows }) =>
            rows.length === 0 ? (
              <Empty icon={KeyRound} title="No secrets">
                <p>
                  {manage ? "Add one" : "Ask an admin of this tenant to add one"}, then name it under <code>secrets</code> in a workflow.
                </p>
              </Empty>
            ) : (
              <Table
                rows={rows}
                rowKey={({ kind, name, environment, repo }) => `${kind}/${name}/${environment}/${repo}`}
                columns={[
                  {
                    title: "Name",
                    cell: ({ name, kind, target, role }) => (
                      <div className="lines">
                        <strong>{name}</strong>
                        {kind !== "secret" && (
                          <small>
                            {kinds[kind] ?? kind} for {target}
                            {role && `, as ${role}`}
                          </small>
                        )}
                      </div>
                    ),
                  },
                  {
                    title: "Available to",
                    cell: (secret) => <Audience secret={secret} />,
                  },
                  { title: "Version", cell: ({ version }) => version },
                  {
                    title: "Updated",
                    cell: ({ setAt, setBy }) => (
                      <>
                        <Ago at={setAt} /> by {actorName(setBy)}
                      </>
                    ),
                  },
                  manage && {
                    cell: (secret) => (
                      <div className="actions">
                        <Button variant="quiet" icon={Pencil} label={`Replace ${fullName(secret)}`} onClick={() => edit(secret)} />
                        <RemoveButton
                          verb="Remove"
                          name={fullName(secret)}
                          consequence={
                            secret.environment
                              ? "New deployments use the tenant’s secret of that name, or fail if there is none. Running instances keep their copy."
                              : "Steps that use it will fail. Running steps keep their copy."
                          }
                          change={{ case: "removeSecret", value: removal(secret) }}
                          onConfirm={() => act(SecretService.method.removeSecret, removal(secret))}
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
    </>
  );
}

function fullName({ name, environment, repo }: Secret): string {
  return environment || repo ? `${name} of ${environment || repo}` : name;
}

function Audience({ secret }: { secret: Secret }) {
  if (secret.environment) return <Badge tone="active">Environment {secret.environment}</Badge>;
  return (
    <div className="lines">
      <span>{secret.protected ? <Badge tone="warning">Protected runs</Badge> : <Badge>All trusted runs</Badge>}</span>
      {secret.repo && <small>of {secret.repo}</small>}
      {secret.warning && <small title={secret.warning}>of every linked repository</small>}
    </div>
  );
}

function content(kind: string, values: Values) {
  const login = { username: values("username"), password: values("password") };
  if (kind === "git") return { case: "git" as const, value: { url: values("target").trim(), ...login } };
  if (kind === "registry") return { case: "registry" as const, value: { registry: values("target").trim(), ...login } };
  return secretContent(values("value"));
}

function SecretDialog({ tenant, secret, onClose }: { tenant: string; secret: Secret | undefined; onClose: () => void }) {
  const [kind, setKind] = useState(secret?.kind ?? "secret");
  const [chosen, setChosen] = useState(secret?.environment ?? "");
  const environment = kind === "secret" ? chosen : "";
  const environments = useQuery(EnvironmentService.method.listEnvironments, {}, { enabled: !secret }).data?.environments ?? [];
  const scope = useRepoScope(tenant, secret?.repo);
  const scoped = kind === "secret" && !environment;
  const save = (values: Values) =>
    act(SecretService.method.setSecret, {
      tenant,
      name: secret?.name ?? values("name").trim(),
      environment,
      repo: scoped ? scope.repo : "",
      protected: environment ? undefined : values("protected") !== "",
      content: content(kind, values),
      revoke: values("revoke") !== "",
      ...addOrEdit(secret),
    }).then(warn);
  return (
    <FormDialog
      title={secret ? `Replace ${fullName(secret)}` : "Add a secret"}
      description={
        environment
          ? `Services in ${environment} receive this value with their next deployment or restart.`
          : "Steps that start from now on receive this value."
      }
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command={
        kind === "secret"
          ? `slipway secret set ${secret?.name ?? "NAME"} --tenant ${tenant}${environment ? ` --environment ${environment}` : scope.flags}`
          : undefined
      }
    >
      {!secret && (
        <div className="field-row">
          <Input name="name" label="Name" required placeholder="deploy-key" />
          <Select label="Type" value={kind} onChange={(event) => setKind(event.target.value)} options={Object.entries(kinds)} />
        </div>
      )}
      {kind === "secret" ? (
        <TextArea name="value" label="Value" required rows={3} />
      ) : (
        <>
          <Input
            name="target"
            label={kind === "git" ? "URL prefix" : "Registry host"}
            required
            defaultValue={secret?.target}
            placeholder={kind === "git" ? "https://github.com/acme" : "ghcr.io"}
            hint={kind === "git" && "To store an SSH key, use the CLI."}
          />
          <div className="field-row">
            <Input name="username" label="User name" required />
            <Input name="password" label="Password or token" type="password" autoComplete="new-password" required />
          </div>
        </>
      )}
      {!secret && kind === "secret" && environments.length > 0 && (
        <Select
          label="Environment"
          value={chosen}
          onChange={(event) => setChosen(event.target.value)}
          options={[["", "Not limited"], ...environments.map(({ name }) => name)]}
          hint="Only deployments that passed the environment’s gates receive it. There it overrides a secret of the same name."
        />
      )}
      {scoped && scope.field}
      {!environment && (
        <Checkbox
          name="protected"
          label="Protected"
          defaultChecked={secret?.protected}
          hint="Only runs of a linked repository’s protected branches receive it."
        />
      )}
      {secret && kind !== "git" && (
        <Checkbox name="revoke" label="Revoke older versions" hint="No deployment receives them again, not even a rollback." />
      )}
    </FormDialog>
  );
}
