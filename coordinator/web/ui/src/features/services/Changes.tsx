import type { ConfigChange } from "@proto/hosting_pb";
import { AllClear } from "@/components/Status";
import { Table } from "@/components/Table";
import { shortImage } from "@/lib/format";

/** Shows the settings that differ. `from` and `to` name the two sides. */
export function Changes({ changes, from, to }: { changes: ConfigChange[]; from: string; to: string }) {
  if (changes.length === 0) return <AllClear>The release, configuration and secrets are the same.</AllClear>;
  return (
    <Table
      rows={changes}
      rowKey={({ key }) => key}
      columns={[
        { title: "Setting", cell: ({ key }) => <code>{key}</code> },
        { title: from, cell: (change) => <Value name={change.key} value={change.from} tone="danger" /> },
        { title: to, cell: (change) => <Value name={change.key} value={change.to} tone="success" /> },
      ]}
    />
  );
}

function Value({ name, value, tone }: { name: string; value: string | undefined; tone: "danger" | "success" }) {
  if (value === undefined) return <span className="muted">Not set</span>;
  return (
    <code className={`changed pre-wrap tone-${tone}`} title={value}>
      {(name === "commit" ? value.slice(0, 8) : name === "image" ? shortImage(value) : value) || '""'}
    </code>
  );
}
