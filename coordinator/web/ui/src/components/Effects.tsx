import type { MessageInitShape } from "@bufbuild/protobuf";
import { useQuery } from "@connectrpc/connect-query";
import { type PreviewChangeRequestSchema, PreviewService } from "@proto/preview_pb";
import type { Dependent } from "@proto/removal_pb";
import { errorText } from "@/api/client";
import type { Tone } from "@/lib/states";
import { Badge, Callout, WithCode } from "./Status";
import { Table } from "./Table";

const effects: Record<string, { title: string; tone: Tone }> = {
  blocks: { title: "Blocks", tone: "danger" },
  breaks: { title: "Breaks", tone: "danger" },
  ends: { title: "Ends", tone: "warning" },
  proceeds: { title: "Proceeds", tone: "active" },
  waits: { title: "Waits", tone: "warning" },
  changes: { title: "Changes", tone: "neutral" },
  stays: { title: "Stays", tone: "neutral" },
};

/** Lists what a removal or another change affects. */
export function Effects({ rows }: { rows: Dependent[] }) {
  return (
    <Table
      rows={rows}
      rowKey={(_, index) => String(index)}
      columns={[
        { title: "Effect", cell: ({ effect }) => <Badge tone={effects[effect]?.tone}>{effects[effect]?.title ?? effect}</Badge> },
        {
          title: "Dependent",
          cell: (row) => (
            <div className="lines">
              <strong>
                {row.kind} {row.name}
              </strong>
              <small>
                <WithCode text={row.detail} />
              </small>
            </div>
          ),
        },
      ]}
    />
  );
}

export type Change = MessageInitShape<typeof PreviewChangeRequestSchema>["change"];

/** Shows what a change would do. A slow or failed preview does not disable its dialog, because the change may be urgent. */
export function Preview({ change }: { change: Change }) {
  const { data, error } = useQuery(PreviewService.method.previewChange, { change }, { gcTime: 0 });
  if (data) return data.effects.length > 0 ? <Effects rows={data.effects} /> : <p>No service, promotion or pull request is affected.</p>;
  if (!error) return <p className="muted">Checking the effects…</p>;
  return (
    <Callout tone="warning">
      <WithCode text={errorText(error)} />
    </Callout>
  );
}
