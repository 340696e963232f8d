import { useQuery } from "@connectrpc/connect-query";
import { Package, Pencil, Plus } from "lucide-react";
import { type ImageMirror, ImageMirrorService, type MirroredRegistry } from "@proto/imagemirror_pb";
import { act } from "@/api/action";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Checkbox, Input, TextArea, type Values } from "@/components/Form";
import { Card, Facts } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { bytes } from "@/lib/format";

const gib = 2 ** 30;
const update = ImageMirrorService.method.updateImageMirror;

/** The cluster's mirror of public images, for cluster administrators. */
export function Mirror() {
  const query = useQuery(ImageMirrorService.method.getImageMirror, {});
  return (
    <Loaded query={query}>
      {({ mirror }) =>
        mirror && (
          <>
            <Summary mirror={mirror} />
            <Registries registries={mirror.registries} />
          </>
        )
      }
    </Loaded>
  );
}

function Summary({ mirror }: { mirror: ImageMirror }) {
  const [dialog, open, close] = useDialog();
  return (
    <Card
      padded
      title="Image mirror"
      lead="The cluster downloads each public image once, and hosts pull it from the bucket."
      actions={
        <Button icon={Pencil} onClick={() => open(<SettingsDialog mirror={mirror} onClose={close} />)}>
          Edit settings
        </Button>
      }
    >
      <Facts
        rows={[
          ["State", mirror.enabled ? "On" : "Off: hosts pull directly"],
          ["Size", mirror.statusError ? `Unknown: ${mirror.statusError}` : bytes(Number(mirror.usedBytes))],
          ["Limit", bytes(Number(mirror.maxBytes))],
        ]}
      />
      {dialog}
    </Card>
  );
}

function SettingsDialog({ mirror, onClose }: { mirror: ImageMirror; onClose: () => void }) {
  const save = (values: Values) =>
    act(update, { enabled: values("enabled") !== "", maxBytes: BigInt(Math.round(Number(values("limit")) * gib)) });
  return (
    <FormDialog
      title="Edit the image mirror"
      description="Beyond the limit, the least recently used layers are deleted."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command="slipway image mirror set --max-size SIZE"
    >
      <Checkbox name="enabled" label="Pull through the mirror" defaultChecked={mirror.enabled} />
      <Input
        name="limit"
        label="Limit in GiB"
        type="number"
        min={0}
        max={1e6}
        step="any"
        required
        defaultValue={Number(mirror.maxBytes) / gib}
      />
    </FormDialog>
  );
}

function Registries({ registries }: { registries: MirroredRegistry[] }) {
  const [dialog, open, close] = useDialog();
  return (
    <Card
      title="Registries"
      lead="Every tenant can pull what these offer to the coordinators without a login."
      actions={
        <Button icon={Plus} onClick={() => open(<RegistryDialog onClose={close} />)}>
          Add registry
        </Button>
      }
    >
      {registries.length === 0 ? (
        <Empty icon={Package} title="No registry is mirrored" />
      ) : (
        <Table
          rows={registries}
          rowKey={({ name }) => name}
          columns={[
            { title: "Registry", cell: ({ name }) => <strong>{name}</strong> },
            { title: "Endpoint", cell: ({ url, customCa }) => (customCa ? `${url} (with its own CA)` : url) },
            { title: "Login", cell: ({ username }) => username || "None" },
            { title: "Size", cell: ({ usedBytes }) => bytes(Number(usedBytes)) },
            {
              title: "Last error",
              cell: ({ lastError, lastErrorAt }) =>
                lastError && (
                  <span className="pre-wrap">
                    <Ago at={lastErrorAt} />: {lastError}
                  </span>
                ),
            },
            {
              cell: (registry) => (
                <div className="actions">
                  <Button icon={Pencil} onClick={() => open(<RegistryDialog registry={registry} onClose={close} />)}>
                    Edit
                  </Button>
                  <RemoveButton
                    verb="Remove"
                    name={registry.name}
                    consequence="Its login and cached images are deleted, and hosts pull from it directly."
                    onConfirm={() => act(update, { removeRegistry: registry.name })}
                  />
                </div>
              ),
            },
          ]}
        />
      )}
      {dialog}
    </Card>
  );
}

function RegistryDialog({ registry, onClose }: { registry?: MirroredRegistry; onClose: () => void }) {
  const save = (values: Values) =>
    act(update, {
      addRegistry: {
        name: registry?.name ?? values("name").trim(),
        url: values("url").trim(),
        username: values("username").trim(),
        password: values("password"),
        caPem: values("ca").trim(),
      },
    });
  return (
    <FormDialog
      title={registry ? `Edit ${registry.name}` : "Mirror a registry"}
      description="A login only raises the rate limit. Private images are never mirrored."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command="slipway image mirror add REGISTRY"
    >
      {!registry && <Input name="name" label="Registry" required placeholder="ghcr.io" />}
      <Input name="url" label="Endpoint" type="url" defaultValue={registry?.url} hint="Empty uses the name, with HTTPS." />
      <Input name="username" label="User name" defaultValue={registry?.username} />
      <Input
        name="password"
        label="Password or token"
        type="password"
        hint={registry?.username ? "Enter it again to keep the login." : undefined}
      />
      <TextArea
        name="ca"
        label="CA certificates"
        rows={2}
        hint={registry?.customCa ? "Enter them again to keep them." : "In PEM format, for a private CA."}
      />
    </FormDialog>
  );
}
