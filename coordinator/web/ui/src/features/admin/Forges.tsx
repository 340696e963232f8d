import { useQuery } from "@connectrpc/connect-query";
import { FolderGit2, KeyRound, Plus } from "lucide-react";
import { useState } from "react";
import { type Forge, ForgeService, type RateLimit, RateLimitService } from "@proto/repos_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, TextArea, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";

export function Forges() {
  const [dialog, open, close] = useDialog();
  const forges = useQuery(ForgeService.method.listForges, {}, live);
  const limits = useQuery(RateLimitService.method.listRateLimits, {}, live).data?.rateLimits ?? [];
  const connect = (forge?: Forge) => open(<ForgeDialog forge={forge} onClose={close} />);
  const actions = (
    <>
      {/* A full page load, because only that page's security policy lets a form go to GitHub. */}
      <a className="button" href="/admin/github">
        Create a GitHub App
      </a>
      <Button icon={Plus} onClick={() => connect()}>
        Connect a forge
      </Button>
    </>
  );
  return (
    <Card title="Forges" lead="A forge sends pushes and pull requests, and shows the results." actions={actions}>
      <Loaded query={forges}>
        {({ forges: rows }) =>
          rows.length === 0 ? (
            <Empty icon={FolderGit2} title="No forges">
              <p>Connect GitHub, Gitea or Forgejo. Any other git server works without one, by polling.</p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ name }) => name}
              columns={[
                {
                  title: "Forge",
                  cell: ({ name, url }) => (
                    <div className="lines">
                      <strong>{name}</strong>
                      <small>{url}</small>
                    </div>
                  ),
                },
                { title: "Acts as", cell: ({ account, appId }) => (appId ? `${account} (App ${appId})` : account) },
                { title: "Rate limit", cell: ({ name }) => <RateLimits limits={limits.filter(({ forge }) => forge === name)} /> },
                { title: "Webhook", cell: ({ webhookUrl }) => <small>{webhookUrl}</small> },
                {
                  cell: (forge) => (
                    <div className="actions">
                      <Button
                        variant="quiet"
                        icon={KeyRound}
                        label={`Replace the credentials of ${forge.name}`}
                        onClick={() => connect(forge)}
                      />
                      <RemoveButton
                        verb="Remove"
                        name={forge.name}
                        consequence="Only a forge without linked repositories can be removed."
                        change={{ case: "removeForge", value: { name: forge.name } }}
                        onConfirm={() => act(ForgeService.method.removeForge, { name: forge.name })}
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

function RateLimits({ limits }: { limits: RateLimit[] }) {
  if (limits.length === 0) return <small>None reported</small>;
  return limits.map(({ name, requests, requestsLeft, writes, writesLeft, warning }) => (
    <div key={name} className="lines">
      <span>
        {limits.length > 1 && `${name}: `}
        {requestsLeft} of {requests} requests left {warning && <Badge tone="danger">Nearly spent</Badge>}
      </span>
      <small>{warning || `${writesLeft} of ${writes} writes left`}</small>
    </div>
  ));
}

const tokenHints: Record<string, string> = {
  gitea: "Of an account that administers the repositories, with the scopes write:repository, write:issue and read:user.",
  github: "Of an account that administers the repositories. A classic token needs the scope repo.",
};

export function PrivateCa() {
  return (
    <details>
      <summary>The server uses a private CA</summary>
      <TextArea name="ca" label="CA certificates" rows={3} placeholder="-----BEGIN CERTIFICATE-----" />
    </details>
  );
}

function ForgeDialog({ forge, onClose }: { forge: Forge | undefined; onClose: () => void }) {
  const [choice, setChoice] = useState(forge?.appId ? "app" : (forge?.kind ?? "gitea"));
  const kind = choice === "app" ? "github" : choice;
  const save = async (values: Values) => {
    const name = forge?.name ?? (values("name").trim() || kind);
    await act(ForgeService.method.addForge, {
      name,
      kind,
      url: forge?.url ?? values("url").trim(),
      token: values("token").trim(),
      appId: values("app").trim(),
      appPrivateKey: values("key"),
      caCertificates: values("ca"),
      ...addOrEdit(forge),
    });
  };
  const kinds: [string, string][] = [
    ["gitea", "Gitea or Forgejo"],
    ["github", "GitHub, with a token"],
    ["app", "GitHub, with an existing App"],
  ];
  return (
    <FormDialog
      title={forge ? `Replace the credentials of ${forge.name}` : "Connect a forge"}
      description="Slipway checks the credentials, and stores them encrypted."
      submit={forge ? "Save" : "Connect"}
      onSubmit={save}
      onClose={onClose}
    >
      <div className="field-row">
        <Select
          label="Kind"
          value={choice}
          onChange={(event) => setChoice(event.target.value)}
          options={kinds.filter(([id]) => !forge || (id === "gitea") === (forge.kind === "gitea"))}
        />
        {!forge && <Input name="name" label="Name" placeholder={kind} />}
      </div>
      {!forge && (
        <Input
          name="url"
          label="URL"
          type="url"
          required={kind === "gitea"}
          placeholder={kind === "gitea" ? "https://git.example.com" : "https://github.com"}
        />
      )}
      {choice === "app" ? (
        <>
          <Input name="app" label="App ID" required inputMode="numeric" defaultValue={forge?.appId} />
          <TextArea name="key" label="Private key" required rows={3} hint="The contents of the App’s .pem file." />
        </>
      ) : (
        <Input name="token" label="Access token" type="password" required hint={tokenHints[kind]} />
      )}
      <PrivateCa />
    </FormDialog>
  );
}
