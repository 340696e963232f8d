import { create } from "@bufbuild/protobuf";
import { Check, X } from "lucide-react";
import { ApprovalService } from "@proto/approvals_pb";
import type { Block, Run, Step } from "@proto/types_pb";
import { ParamSpecSchema } from "@proto/views_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card, Facts } from "@/components/Layout";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName } from "@/lib/format";
import { stepRef } from "./dialogs";
import { changedParams, ParamFields } from "./ParamFields";
import { stepName } from "./useRun";

/** Shows a block step in place of a log. */
export function Approval({ run, step, block }: { run: Run; step: Step; block: Block }) {
  const { operate } = useAccess(run.tenant);
  const [dialog, open, close] = useDialog();
  const blocked = step.state === "blocked";
  const target = { run: run.id, step: step.id };
  const specs = block.fields.map(({ name, type, description, options, default: defaultValue }) =>
    create(ParamSpecSchema, { name, type, description, options, defaultValue }),
  );
  const agreed = block.approvals[0]?.fields;
  const approve = () =>
    open(
      <FormDialog
        title={`Approve ${stepName(step)}`}
        description={step.message}
        submit="Approve"
        onClose={close}
        command={`slipway step approve ${stepRef(run, step)}`}
        onSubmit={(values) =>
          act(ApprovalService.method.approveStep, {
            ...target,
            generation: step.generation,
            note: values("note"),
            fields: changedParams(specs, values, agreed),
          })
        }
      >
        <ParamFields specs={specs} current={agreed} />
        <Input name="note" label="Note" hint="Optional." />
      </FormDialog>,
    );
  const reject = () =>
    open(
      <FormDialog
        title={`Reject ${stepName(step)}?`}
        description="One rejection fails the step."
        submit="Reject"
        danger
        onClose={close}
        command={`slipway step reject ${stepRef(run, step)}`}
        onSubmit={(values) => act(ApprovalService.method.rejectStep, { ...target, note: values("note") })}
      >
        <Input name="note" label="Reason" hint="Optional." />
      </FormDialog>,
    );
  const actions = blocked && operate && (
    <>
      <Button icon={X} onClick={reject}>
        Reject
      </Button>
      <Button variant="primary" icon={Check} onClick={approve}>
        Approve
      </Button>
    </>
  );
  return (
    <div className="run-scroll stack">
      <Card title={(blocked && step.message) || "Approval"} actions={actions} padded>
        <Facts
          rows={[
            ["Approvals", `${block.approvals.length} of ${block.required}`],
            [
              "Who can approve",
              `${[...block.teams, ...block.users].join(", ") || "Any member of the tenant"}${block.notAuthor ? ", except the user who started the run" : ""}`,
            ],
          ]}
        />
      </Card>
      {block.approvals.length > 0 && (
        <Card title="Approved by">
          <Table
            rows={block.approvals}
            rowKey={({ by }) => by}
            columns={[
              { title: "User", cell: ({ by }) => <strong>{actorName(by)}</strong> },
              { title: "Note", cell: ({ note }) => note },
              {
                title: "Fields",
                cell: ({ fields }) => {
                  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
                  return pairs.length > 0 && <code>{pairs.join(" ")}</code>;
                },
              },
              { title: "Time", cell: ({ at }) => <Ago at={at} /> },
            ]}
          />
        </Card>
      )}
      {dialog}
    </div>
  );
}
