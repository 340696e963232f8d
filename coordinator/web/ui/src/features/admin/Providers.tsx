import { useQuery } from "@connectrpc/connect-query";
import { LogIn, Pencil, Plus } from "lucide-react";
import { useState } from "react";
import { type Provider, ProviderService, SessionService } from "@proto/signin_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { Button, Snippet } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";

export function Providers() {
  const [dialog, open, close] = useDialog();
  const providers = useQuery(ProviderService.method.listProviders, {}, live);
  const edit = (provider?: Provider) => open(<ProviderDialog provider={provider} onClose={close} />);
  return (
    <Card
      title="Sign-in providers"
      lead="Users sign in through OpenID Connect or GitHub, and see nothing until they have a role."
      actions={
        <Button icon={Plus} onClick={() => edit()}>
          Add provider
        </Button>
      }
    >
      <Loaded query={providers}>
        {({ providers: rows }) =>
          rows.length === 0 ? (
            <Empty icon={LogIn} title="No sign-in provider">
              <p>Without one, users need a one-time link, and invited users are guests who cannot approve.</p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ name }) => name}
              columns={[
                {
                  title: "Provider",
                  cell: ({ name, url }) => (
                    <div className="lines">
                      <strong>{name}</strong>
                      <small>{url}</small>
                    </div>
                  ),
                },
                { title: "Admits", cell: ({ allowedGroups }) => allowedGroups.join(", ") || "All its users" },
                { title: "Redirect URI", cell: ({ redirectUrl }) => <small>{redirectUrl}</small> },
                {
                  cell: (provider) => (
                    <div className="actions">
                      <Button variant="quiet" icon={Pencil} label={`Change ${provider.name}`} onClick={() => edit(provider)} />
                      <RemoveButton
                        verb="Remove"
                        name={provider.name}
                        consequence="Its users lose access immediately. That includes you, if you signed in through it."
                        change={{ case: "removeProvider", value: { name: provider.name } }}
                        onConfirm={() => act(ProviderService.method.removeProvider, { name: provider.name })}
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

const kinds: [string, string][] = [
  ["sso", "OpenID Connect"],
  ["gitea", "Gitea or Forgejo"],
  ["github", "GitHub OAuth App"],
];

function kindOf(provider: Provider | undefined): string {
  if (provider?.kind === "github") return "github";
  return provider?.forge ? "gitea" : "sso";
}

const existingUsers: [string, string][] = [
  ["", "Not affected"],
  ["same", "The same people: keep their names, roles and removals"],
  ["different", "Different people: everyone is a new user"],
];

const list = (text: string) =>
  text
    .split(",")
    .map((item) => item.trim())
    .filter(Boolean);

function ProviderDialog({ provider, onClose }: { provider: Provider | undefined; onClose: () => void }) {
  const publicUrl = useQuery(SessionService.method.listSignInOptions, {}).data?.publicUrl ?? location.origin;
  const [kind, setKind] = useState(kindOf(provider));
  const [typed, setTyped] = useState(provider?.name ?? "");
  const name = typed.trim() || kind;
  const save = async (values: Values) => {
    await act(ProviderService.method.setProvider, {
      clientSecret: values("secret").trim(),
      existingUsers: values("existing"),
      ...addOrEdit(provider),
      provider: {
        name,
        kind: kind === "github" ? "github" : "oidc",
        forge: kind !== "sso",
        displayName: values("display"),
        url: values("url"),
        clientId: values("client"),
        allowedGroups: list(values("groups")),
        groupsClaim: values("claim").trim(),
        scopes: list(values("scopes")),
      },
    });
  };
  return (
    <FormDialog
      title={provider ? `Change ${provider.name}` : "Add a sign-in provider"}
      description="Register Slipway with the provider as a confidential client, with this redirect URI."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
    >
      <Snippet text={`${publicUrl}/auth/callback/${name}`} label="Copy the redirect URI" />
      {!provider && (
        <div className="field-row">
          <Select label="Kind" value={kind} onChange={(event) => setKind(event.target.value)} options={kinds} />
          <Input label="Name" value={typed} onChange={(event) => setTyped(event.target.value)} placeholder={kind} />
        </div>
      )}
      <Input
        name="url"
        label="Issuer URL"
        type="url"
        required={kind !== "github"}
        defaultValue={provider?.url}
        placeholder={kind === "github" ? "https://github.com" : `https://${kind === "gitea" ? "git" : "sso"}.example.com`}
      />
      <Select
        name="existing"
        label="Existing users"
        options={existingUsers}
        hint="Choose one if this provider has had users at another address."
      />
      <div className="field-row">
        <Input name="client" label="Client ID" required defaultValue={provider?.clientId} />
        <Input name="secret" label="Client secret" type="password" required />
      </div>
      <Input
        name="groups"
        label="Allowed groups"
        defaultValue={provider?.allowedGroups.join(", ")}
        hint="Only their members can sign in. Separate them with commas. Required for github.com and Google."
      />
      <details>
        <summary>More settings</summary>
        <div className="form">
          <Input name="display" label="Name on the sign-in page" defaultValue={provider?.displayName} />
          {kind !== "github" && (
            <div className="field-row">
              <Input name="claim" label="Groups claim" placeholder="groups" defaultValue={provider?.groupsClaim} />
              <Input name="scopes" label="Scopes" placeholder="profile, email" defaultValue={provider?.scopes.join(", ")} />
            </div>
          )}
        </div>
      </details>
    </FormDialog>
  );
}
