import { useQuery } from "@connectrpc/connect-query";
import { Layers, Pencil, Plus } from "lucide-react";
import { useState } from "react";
import { type Environment, EnvironmentService } from "@proto/hosting_pb";
import { IdentityService } from "@proto/identity_pb";
import { PreviewService } from "@proto/preview_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Checkbox, Input, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { ReviewedFormDialog } from "@/components/ReviewedFormDialog";
import { Empty, Loaded } from "@/components/States";
import { Badge, Callout, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { count, sentence } from "@/lib/format";
import "./admin.css";

export function Environments() {
  const [dialog, open, close] = useDialog();
  const environments = useQuery(EnvironmentService.method.listEnvironments, {}, live);
  const [warnings, setWarnings] = useState<string[]>([]);
  const edit = (environment?: Environment) => open(<EnvironmentDialog environment={environment} onSaved={setWarnings} onClose={close} />);
  return (
    <Card
      title="Environments"
      lead="Services run in an environment, on the agents of its pools."
      actions={
        <Button icon={Plus} onClick={() => edit()}>
          New environment
        </Button>
      }
    >
      {warnings.map((text) => (
        <Callout key={text} tone="warning" role="status">
          <WithCode text={sentence(text)} />
        </Callout>
      ))}
      <Loaded query={environments}>
        {({ environments: rows }) =>
          rows.length === 0 ? (
            <Empty icon={Layers} title="No environments">
              <p>Create one to host services. Many teams start with beta and prod.</p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ name }) => name}
              columns={[
                {
                  title: "Environment",
                  cell: ({ name, domain }) => (
                    <div className="lines">
                      <strong>{name}</strong>
                      <small>*.{domain}</small>
                    </div>
                  ),
                },
                { title: "Tier", cell: ({ tier }) => <Badge tone={tier === "production" ? "active" : "neutral"}>{tier}</Badge> },
                { title: "Pools", cell: ({ pools, reserved }) => pools.join(", ") + (reserved ? " (reserved)" : "") },
                {
                  title: "AWS account",
                  cell: ({ aws }) =>
                    aws ? (
                      <div className="lines" title={aws.role}>
                        <span>{aws.account}</span>
                        <small>{aws.region}</small>
                      </div>
                    ) : (
                      "The cluster’s"
                    ),
                },
                {
                  title: "Hosts",
                  cell: ({ hosts }) => (hosts.length > 0 ? count(hosts.length, "host") : <Badge tone="warning">None</Badge>),
                },
                {
                  cell: (environment) => (
                    <div className="actions">
                      <Button variant="quiet" icon={Pencil} label={`Change ${environment.name}`} onClick={() => edit(environment)} />
                      <RemoveButton
                        verb="Remove"
                        name={environment.name}
                        consequence="Only an environment without services can be removed."
                        change={{ case: "removeEnvironment", value: { name: environment.name } }}
                        onConfirm={() => act(EnvironmentService.method.removeEnvironment, { name: environment.name })}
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

interface DialogProps {
  environment: Environment | undefined;
  onSaved: (warnings: string[]) => void;
  onClose: () => void;
}

function EnvironmentDialog({ environment, onSaved, onClose }: DialogProps) {
  const pools = useQuery(IdentityService.method.listPools, {}).data?.pools ?? [];
  const chosen = environment?.pools ?? ["default"];
  const settingsOf = (values: Values) => {
    const settings = {
      tier: values("tier"),
      domain: values("domain").trim() || undefined,
      reserved: values("reserved") !== "",
      externalTls: values("externalTls") !== "",
      pools: [...new Set([...chosen, ...pools.map(({ name }) => name)])].filter((name) => values(`pool ${name}`)),
    };
    if (settings.pools.length === 0) throw new Error("choose at least one pool");
    return settings;
  };
  const preview = async (values: Values) => {
    if (!environment) return [];
    const value = { name: environment.name, settings: settingsOf(values), base: environment };
    return (await act(PreviewService.method.previewChange, { change: { case: "updateEnvironment", value } })).effects;
  };
  const save = async (values: Values) => {
    const settings = settingsOf(values);
    const { warnings } = environment
      ? await act(EnvironmentService.method.updateEnvironment, { name: environment.name, settings, base: environment })
      : await act(EnvironmentService.method.createEnvironment, { name: values("name").trim(), settings, createOnly: true });
    onSaved(warnings);
  };
  return (
    <ReviewedFormDialog
      title={environment ? `Change ${environment.name}` : "Create an environment"}
      description="Policies can select environments by their tier."
      submit={environment ? "Save" : "Create environment"}
      disabled={pools.length === 0}
      preview={preview}
      onSubmit={save}
      onClose={onClose}
    >
      <div className="field-row">
        {!environment && <Input name="name" label="Name" required placeholder="prod" />}
        <Select
          name="tier"
          label="Tier"
          defaultValue={environment?.tier ?? "production"}
          options={["development", "staging", "production"]}
        />
      </div>
      <Input
        name="domain"
        label="Domain"
        defaultValue={environment?.domain}
        required={Boolean(environment)}
        placeholder="apps.example.com"
        hint="A service answers at SERVICE.DOMAIN. The default is NAME.localhost."
      />
      <fieldset className="choices">
        <legend>Pools</legend>
        {pools.map(({ name }) => (
          <Checkbox key={name} name={`pool ${name}`} label={name} defaultChecked={chosen.includes(name)} />
        ))}
      </fieldset>
      <Checkbox
        name="reserved"
        label="Reserve the pools"
        defaultChecked={environment?.reserved}
        hint="Builds and other environments then stay off their hosts."
      />
      <Checkbox
        name="externalTls"
        label="A load balancer terminates TLS"
        defaultChecked={environment?.externalTls}
        hint="The services’ URLs then use HTTPS, and Slipway orders no certificates."
      />
    </ReviewedFormDialog>
  );
}
