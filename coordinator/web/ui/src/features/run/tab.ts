import type { Run } from "@proto/types_pb";

export interface RunTabProps {
  run: Run;
  /** The path segment after the tab's. */
  item: string | undefined;
}
