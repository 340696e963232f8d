import { ListFilter } from "lucide-react";
import { type ReactNode, useState } from "react";
import { useNarrow } from "@/lib/hooks";
import { Button } from "./Button";

interface Props {
  label: string;
  /** The number of filters in use. */
  active: number;
  /** Filters that a wide screen also folds, unless `moreActive` says that one is in use. */
  more?: ReactNode;
  moreActive?: boolean;
  /** Stays visible, such as a button that clears the filters. */
  actions?: ReactNode;
  children: ReactNode;
}

/** The filters above a list. A phone folds them behind a button that counts those in use. */
export function FilterBar({ label, active, more, moreActive = false, actions, children }: Props) {
  const narrow = useNarrow();
  const [chosen, setChosen] = useState<boolean>();
  const open = chosen ?? (moreActive && !narrow);
  const toggle = (
    <Button icon={ListFilter} aria-expanded={open} onClick={() => setChosen(!open)}>
      {narrow ? "Filters" : "More filters"}
      {active > 0 && (narrow || (moreActive && !open)) && <span className="count">{active}</span>}
    </Button>
  );
  return (
    // Clearing the last folded filter must not hide the field that has the focus.
    <div className="filters" role="search" aria-label={label} onInput={() => setChosen(open || undefined)}>
      {narrow && toggle}
      {narrow && actions}
      {narrow && open && <span className="filters-break" />}
      {(open || !narrow) && children}
      {!narrow && more && toggle}
      {!narrow && actions}
      {!narrow && open && <span className="filters-break" />}
      {open && more}
    </div>
  );
}
