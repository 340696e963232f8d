import { ChevronRight, ChevronsLeft } from "lucide-react";
import { type ReactNode, useState } from "react";
import { Button } from "./Button";

export interface Column<T> {
  /** A column without a title holds the row's actions. */
  title?: string;
  cell: (row: T) => ReactNode;
}

const batch = 200;

/** A table that becomes a list of cards on a phone. It renders long lists in batches. */
export function Table<T>({
  rows,
  rowKey,
  columns,
}: {
  rows: T[];
  rowKey: (row: T, index: number) => string;
  columns: (Column<T> | false)[];
}) {
  const [limit, setLimit] = useState(batch);
  const shown = columns.filter((column) => column !== false);
  return (
    <>
      <table className="table">
        <thead>
          <tr>
            {shown.map(({ title }, i) => (
              <th key={i} scope="col">
                {title ?? <span className="sr-only">Actions</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, limit).map((row, index) => (
            <tr key={rowKey(row, index)}>
              {shown.map(({ title, cell }, i) => (
                <td key={i} data-label={title} className={title ? undefined : "row-actions"}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {rows.length > limit && (
        <div className="pager">
          <Button onClick={() => setLimit(limit + 5 * batch)}>Show more ({(rows.length - limit).toLocaleString("en")} left)</Button>
        </div>
      )}
    </>
  );
}

/** Pages through a list by cursor. The browser's history leads back. */
export function Pager({ before, next, onPage }: { before: string; next: string; onPage: (before: string) => void }) {
  if (!before && !next) return null;
  const turn = (cursor: string) => {
    onPage(cursor);
    scrollTo(0, 0);
  };
  return (
    <nav className="pager" aria-label="Pages">
      <Button icon={ChevronsLeft} disabled={!before} onClick={() => turn("")}>
        Newest
      </Button>
      <Button disabled={!next} onClick={() => turn(next)}>
        Older <ChevronRight size={15} />
      </Button>
    </nav>
  );
}
