import { useQuery } from "@connectrpc/connect-query";
import { Braces, Pencil, Plus } from "lucide-react";
import { type Variable, VariableService } from "@proto/variables_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, TextArea, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName } from "@/lib/format";
import { useRepoScope } from "./RepoScope";

const maxShown = 200;

export function Variables({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const variables = useQuery(VariableService.method.listVariables, { tenant }, live);
  const edit = (variable?: Variable) => open(<VariableDialog tenant={tenant} variable={variable} onClose={close} />);
  return (
    <Card
      title="Variables"
      lead="Settings that every workflow and every viewer of this tenant can read. They are not secret."
      actions={
        manage && (
          <Button icon={Plus} onClick={() => edit()}>
            Add variable
          </Button>
        )
      }
    >
      <Loaded query={variables}>
        {({ variables: rows }) =>
          rows.length === 0 ? (
            <Empty icon={Braces} title="No variables">
              <p>
                {manage ? "Add one" : "Ask an admin of this tenant to add one"}, then read it as <code>{"${{ vars.NAME }}"}</code> in a
                workflow.
              </p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={fullName}
              columns={[
                {
                  title: "Name",
                  cell: ({ name, repo }) => (
                    <div className="lines">
                      <strong>{name}</strong>
                      {repo && <small>of {repo}</small>}
                    </div>
                  ),
                },
                {
                  title: "Value",
                  cell: ({ value }) =>
                    value === "" ? (
                      <span className="muted">Empty</span>
                    ) : (
                      <code className="pre-wrap">{value.length > maxShown ? `${value.slice(0, maxShown)}…` : value}</code>
                    ),
                },
                {
                  title: "Updated",
                  cell: ({ setAt, setBy }) => (
                    <>
                      <Ago at={setAt} /> by {actorName(setBy)}
                    </>
                  ),
                },
                manage && {
                  cell: (variable) => (
                    <div className="actions">
                      <Button variant="quiet" icon={Pencil} label={`Edit ${fullName(variable)}`} onClick={() => edit(variable)} />
                      <RemoveButton
                        verb="Remove"
                        name={fullName(variable)}
                        consequence="New runs will not have it. Existing runs keep their copy."
                        onConfirm={() => act(VariableService.method.removeVariable, { tenant, name: variable.name, repo: variable.repo })}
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

function fullName({ name, repo }: Variable): string {
  return repo ? `${name} of ${repo}` : name;
}

function VariableDialog({ tenant, variable, onClose }: { tenant: string; variable: Variable | undefined; onClose: () => void }) {
  const scope = useRepoScope(tenant, variable?.repo);
  const save = (values: Values) =>
    act(VariableService.method.setVariable, {
      tenant,
      name: variable?.name ?? values("name").trim(),
      value: values("value"),
      repo: scope.repo,
      ...addOrEdit(variable),
    });
  return (
    <FormDialog
      title={variable ? `Edit ${fullName(variable)}` : "Add a variable"}
      description="Runs that are created from now on read this value, protected ones included."
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      command={`slipway var set ${variable?.name ?? "NAME"} VALUE --tenant ${tenant}${scope.flags}`}
    >
      {!variable && <Input name="name" label="Name" required placeholder="REGION" hint="Letters, digits and _, in any case." />}
      <TextArea name="value" label="Value" rows={3} defaultValue={variable?.value} />
      {scope.field}
    </FormDialog>
  );
}
