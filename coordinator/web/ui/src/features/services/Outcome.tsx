import type { ReactNode } from "react";
import { WithCode } from "@/components/Status";
import { sentence } from "@/lib/format";

/** A state, with its explanation below. */
export function Outcome({ badge, error }: { badge: ReactNode; error: string }) {
  return (
    <div>
      {badge}
      {error && (
        <p className="pre-wrap">
          <WithCode text={sentence(error)} />
        </p>
      )}
    </div>
  );
}
