import { useQuery } from "@connectrpc/connect-query";
import { ArrowUp, Pencil, Plus, Server } from "lucide-react";
import { type ActionsRunner, ActionsService, type ActionsSettings } from "@proto/actions_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Checkbox, Input, TextArea, type Values } from "@/components/Form";
import { Card, Facts } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";
import { PlacementFields, placementOf, splitList as list, tagsOf } from "@/features/fleet/PlacementFields";
import { bytes, count } from "@/lib/format";

const setSettings = ActionsService.method.setActionsSettings;

/** The cluster's settings for GitHub Actions workflows. Members read them, and cluster administrators change them. */
export function Actions() {
  const query = useQuery(ActionsService.method.getActionsSettings, {}, live);
  const admin = useSession().clusterRole === "admin";
  return (
    <Loaded query={query}>
      {({ settings }) =>
        settings && (
          <>
            <Source settings={settings} admin={admin} />
            <Runners settings={settings} admin={admin} />
          </>
        )
      }
    </Loaded>
  );
}

interface Props {
  settings: ActionsSettings;
  admin: boolean;
}

function Source({ settings, admin }: Props) {
  const [dialog, open, close] = useDialog();
  const patterns = (all: string[]) => all.length > 0 && <code className="pre-wrap">{all.join("\n")}</code>;
  return (
    <Card
      padded
      title="Actions"
      lead={`Where the GitHub Actions workflows of all tenants get actions and reusable workflows.${admin ? "" : " A cluster administrator can change this."}`}
      actions={
        admin && (
          <Button icon={Pencil} onClick={() => open(<SourceDialog settings={settings} onClose={close} />)}>
            Edit
          </Button>
        )
      }
    >
      <Facts
        rows={[
          ["Host", settings.customCa ? `${settings.host} (with its own CA)` : settings.host],
          ["Allowed", patterns(settings.allow) || "All actions"],
          ["Shared with all tenants", patterns(settings.shared)],
          ["Public actions", settings.hasPublicToken ? "Fetched with a token" : "Fetched anonymously"],
        ]}
      />
      {dialog}
    </Card>
  );
}

function SourceDialog({ settings, onClose }: { settings: ActionsSettings; onClose: () => void }) {
  const save = (values: Values) => {
    const [shared, token, ca] = [list(values("shared")), values("token").trim(), values("ca").trim()];
    const usesToken = shared.length > 0 || token !== "";
    const publicToken = values("publicToken").trim();
    return act(setSettings, {
      base: settings,
      host: values("host").trim(),
      allow: { patterns: list(values("allow")) },
      shared: { patterns: shared },
      username: usesToken ? values("username").trim() : "",
      ...((token !== "" || (settings.hasToken && !usesToken)) && { token }),
      ...((publicToken !== "" || values("removePublicToken") !== "") && { publicToken }),
      ...((ca !== "" || values("removeCa") !== "") && { caPem: ca }),
    });
  };
  return (
    <FormDialog
      title="Edit the source of actions"
      description="A new host discards the old one’s tokens and CA."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command="slipway actions set --host URL --allow PATTERN"
    >
      <Input name="host" label="Host" type="url" required defaultValue={settings.host} />
      <TextArea
        name="allow"
        label="Allowed actions"
        rows={3}
        defaultValue={settings.allow.join("\n")}
        placeholder={"actions/*\nacme/deploy@v2"}
        hint="One OWNER/REPO or OWNER/REPO@REF on each line. * matches any text, and a leading ! denies. Empty allows all."
      />
      <TextArea
        name="shared"
        label="Shared private repositories"
        rows={2}
        defaultValue={settings.shared.join("\n")}
        hint="Every tenant can read the repositories that match, with the token below. Empty removes the token."
      />
      <Input name="username" label="User name" defaultValue={settings.username} placeholder="git" />
      <Input name="token" label="Access token" type="password" hint={settings.hasToken ? "Empty keeps the stored one." : undefined} />
      <Input
        name="publicToken"
        label="Token for public actions"
        type="password"
        hint="It avoids the host’s limit on anonymous downloads. Every tenant can read what it can, so give it no private access."
      />
      {settings.hasPublicToken && <Checkbox name="removePublicToken" label="Remove the stored token for public actions" />}
      <TextArea name="ca" label="CA certificates" rows={2} hint="In PEM format, for a host with a private CA." />
      {settings.customCa && <Checkbox name="removeCa" label="Remove the stored CA certificates" />}
    </FormDialog>
  );
}

function Runners({ settings, admin }: Props) {
  const { runners, defaultImage } = settings;
  const [dialog, open, close] = useDialog();
  const others = (runner: ActionsRunner) => runners.filter((other) => other !== runner);
  const replace = (all: ActionsRunner[]) => act(setSettings, { base: settings, runners: { runners: all } });
  const edit = (runner?: ActionsRunner) => open(<RunnerDialog settings={settings} runner={runner} onClose={close} />);
  const first = (runner: ActionsRunner) =>
    open(
      <FormDialog
        title={`Put ${runner.labels.join(", ")} first`}
        description="It then gets every job whose labels it has."
        submit="Put first"
        onSubmit={() => replace([runner, ...others(runner)])}
        onClose={close}
      />,
    );
  return (
    <Card
      title="Runners"
      lead={
        <>
          A job gets the first runner that has all labels of its <code>runs-on</code>. Otherwise <code>ubuntu-*</code> runs in{" "}
          <code>{defaultImage}</code>.
        </>
      }
      actions={
        admin && (
          <Button icon={Plus} onClick={() => edit()}>
            Add runner
          </Button>
        )
      }
    >
      {runners.length === 0 ? (
        <Empty icon={Server} title="No runners">
          <p>A runner gives other labels an image and agents, or replaces the image for Ubuntu.</p>
          <p>
            <code>slipway actions runner build</code> adds one that is set up like GitHub’s.
          </p>
        </Empty>
      ) : (
        <Table
          rows={runners}
          rowKey={(runner) => String(runners.indexOf(runner))}
          columns={[
            { title: "Labels", cell: ({ labels }) => <strong>{labels.join(", ")}</strong> },
            { title: "Image", cell: ({ image }) => <code className="pre-wrap">{image}</code> },
            { title: "User", cell: ({ user }) => user || "The image’s" },
            {
              title: "Agents",
              cell: (runner) => [runner.queue && `queue ${runner.queue}`, ...tagsOf(runner)].filter(Boolean).join(", ") || "Any",
            },
            { title: "Resources", cell: resourcesOf },
            admin && {
              cell: (runner) => {
                const name = runner.labels.join(", ");
                return (
                  <div className="actions">
                    {runner !== runners[0] && (
                      <Button variant="quiet" icon={ArrowUp} label={`Put ${name} first`} onClick={() => first(runner)} />
                    )}
                    <Button variant="quiet" icon={Pencil} label={`Edit ${name}`} onClick={() => edit(runner)} />
                    <RemoveButton
                      verb="Remove"
                      name={name}
                      consequence="New runs will not have it. Existing runs keep their copy."
                      onConfirm={() => replace(others(runner))}
                    />
                  </div>
                );
              },
            },
          ]}
        />
      )}
      {dialog}
    </Card>
  );
}

function resourcesOf({ resources }: ActionsRunner): string {
  const { cpu = 0, memory = 0, disk = 0, pids = 0 } = resources ?? {};
  const parts = [
    cpu && count(cpu, "CPU"),
    memory && `${bytes(memory)} memory`,
    disk && `${bytes(disk)} disk`,
    pids && count(pids, "process", "processes"),
  ];
  return parts.filter(Boolean).join(", ") || "Default";
}

function RunnerDialog({
  settings,
  runner,
  onClose,
}: {
  settings: ActionsSettings;
  runner: ActionsRunner | undefined;
  onClose: () => void;
}) {
  const { runners } = settings;
  const save = (values: Values) => {
    const edited = {
      labels: list(values("labels")),
      image: values("image").trim(),
      user: values("user").trim(),
      ...placementOf(values, runner),
    };
    const all = runner ? runners.map((other) => (other === runner ? edited : other)) : [...runners, edited];
    return act(setSettings, { base: settings, runners: { runners: all } });
  };
  return (
    <FormDialog
      title={runner ? "Edit the runner" : "Add a runner"}
      description="It applies to the runs of all tenants that are created from now on."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command="slipway actions runner set LABELS --image IMAGE"
    >
      <Input
        name="labels"
        label="Labels"
        required
        defaultValue={runner?.labels.join(", ")}
        placeholder="self-hosted, linux, gpu"
        hint="* matches any text."
      />
      <Input name="image" label="Image" required defaultValue={runner?.image} hint="JavaScript actions need Node.js in it." />
      <Input name="user" label="User" defaultValue={runner?.user} placeholder="1001" hint="A name or a number. Empty uses the image’s." />
      <PlacementFields current={runner} />
    </FormDialog>
  );
}
