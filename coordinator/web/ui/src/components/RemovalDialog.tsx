import type { ReactNode } from "react";
import type { RemovalPlan } from "@proto/removal_pb";
import { FormDialog } from "./Dialog";
import { Effects } from "./Effects";
import { Input, type Values } from "./Form";
import { Loaded, type Query } from "./States";

interface Props {
  verb: string;
  name: string;
  description: string;
  command: string;
  plan: Query<RemovalPlan>;
  /** The values include "reason". */
  onSubmit: (values: Values) => Promise<unknown>;
  onClose: () => void;
  children?: ReactNode;
}

export const hasEffect = (plan: RemovalPlan | undefined, effect: string) => plan?.dependents.some((row) => row.effect === effect) ?? false;

/** Lists what depends on a service, user or tenant before it is removed. */
export function RemovalDialog({ verb, name, plan, children, ...dialog }: Props) {
  const blocked = hasEffect(plan.data, "blocks");
  return (
    <FormDialog title={`${verb} ${name}?`} submit={verb} danger disabled={!plan.data || blocked} {...dialog}>
      <Loaded query={plan}>
        {({ dependents }) => (dependents.length === 0 ? <p>Nothing depends on {name}.</p> : <Effects rows={dependents} />)}
      </Loaded>
      {!blocked && children}
      {!blocked && <Input name="reason" label="Reason" hint="For the audit log." />}
    </FormDialog>
  );
}
